import Foundation
import JSON
import NIOHTTP1

/// A list of prescription exceptions, as the server reports it.
package struct ExceptionListing: Codable, Sendable {
    package struct Entry: Codable, Sendable {
        package var prescriptionId, kind: String
        package var issue: Int?
        package var cause, message, since, nhsNumber, prescriber, pharmacy: String?
        package var urgent, acknowledged: Bool?
    }

    package var exceptions: [Entry]
    package var complete: Bool
    package var warning: String?
    var next: String?
}

/// These block until the server has responded.
extension Servers {
    private static let exceptionsMount = "/prescription-exceptions"

    /// Reads all pages. The list is complete if each of them was.
    package func exceptions(organisation: String?, kinds: [String], includesAcknowledged: Bool)
        throws -> ExceptionListing
    {
        let client = try beside(Self.exceptionsMount)
        var list = ExceptionListing(exceptions: [], complete: true)
        var tokens: Set<String> = []
        repeat {
            let items: [(String, String?)] = [
                ("organisation", organisation),
                ("kind", kinds.isEmpty ? nil : kinds.joined(separator: ",")),
                ("acknowledged", includesAcknowledged ? "true" : nil), ("page", list.next),
            ]
            let query = items.compactMap { name, value in value.map { "\(name)=\(escaped($0))" } }
            let response = try client.send(.GET, "exceptions?" + query.joined(separator: "&"))
            guard response.isSuccess else { throw ToolError(response.cause) }
            guard
                let page = try? JSONDecoder().decode(
                    ExceptionListing.self, from: Data(response.body)),
                page.next.map({ tokens.insert($0).inserted }) != false
            else { throw ToolError("the response is not the next page of a list of exceptions") }
            list.exceptions += page.exceptions
            list.complete = list.complete && page.complete
            (list.warning, list.next) = (list.warning ?? page.warning, page.next)
        } while list.next != nil
        return list
    }

    package func acknowledge(_ kind: String, of prescriptionID: String, by organisation: String)
        throws
    {
        let body: JSONValue = [
            "prescriptionId": .string(prescriptionID), "kind": .string(kind),
            "organisation": .string(organisation),
        ]
        _ = try post(
            body, to: "acknowledge", at: Self.exceptionsMount, requestID: UUID(),
            type: "application/json")
    }

    /// - Returns: the server's warnings.
    package func free(
        _ prescriptionID: String, from pharmacy: String, reason: String, issue: Int?, force: Bool,
        requestID: UUID
    ) throws -> [String] {
        func identifier(_ name: JSONValue, _ system: String, _ value: String) -> JSONValue {
            let url = JSONValue.string("https://fhir.nhs.uk/Id/\(system)")
            return ["name": name, "valueIdentifier": ["system": url, "value": .string(value)]]
        }
        var parameters: [JSONValue] = [
            identifier("group-identifier", "prescription-order-number", prescriptionID),
            identifier("pharmacy", "ods-organization-code", pharmacy),
            ["name": "reason", "valueString": .string(reason)],
        ]
        if let issue { parameters.append(["name": "issue", "valueInteger": .number("\(issue)")]) }
        if force { parameters.append(["name": "force", "valueBoolean": true]) }
        let response = try post(
            ["resourceType": "Parameters", "parameter": .array(parameters)], to: "Task/$free",
            at: "/fhir-prescribing/FHIR/R4", requestID: requestID)
        let issues: [JSONValue] = response.json?["issue"]?.array ?? []
        return issues.filter { $0["severity"] == "warning" }.compactMap(\.diagnostics)
    }

    private func post(
        _ body: JSONValue, to path: String, at mount: String, requestID: UUID,
        type: String = "application/fhir+json"
    ) throws -> ServerResponse {
        let response = try beside(mount).send(
            .POST, path,
            headers: ["X-Request-ID": requestID.uuidString.lowercased(), "Content-Type": type],
            body: body.serialized())
        guard response.isSuccess else { throw ToolError(response.cause) }
        return response
    }
}
