import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

extension DocumentContents {
    fileprivate var warning: String? {
        guard !incomplete.isEmpty else { return nil }
        let names: [String] = incomplete.sorted().prefix(10).map {
            "\(resources[$0].key.type)/\(resources[$0].key.id)"
        }
        let more =
            incomplete.count > names.count ? " and \(incomplete.count - names.count) more" : ""
        return
            "The document leaves out resources that are named in \(names.joined(separator: ", "))\(more). "
            + "Each has no literal reference, is not on this server, is another patient's, or you may not read it"
    }
}

extension FHIRService {
    /// `Composition/id/$document`. It fails without the targets of the Composition's literal references, and warns of other gaps.
    func document(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: ["persist"])
        guard try call.queryItems().allSatisfy({ $0.value == "false" }) else {
            throw FHIRFailure(
                400, .notSupported, "$document does not persist: POST its result to Bundle")
        }
        let base = call.request.base
        return try await db.withView(base: base, for: .read) { view in
            let contents = try DocumentContents(of: readInstance(call, in: view), in: view)
            if let missing = contents.unresolved.first {
                throw FHIRFailure(
                    422, .incomplete,
                    "The document would be incomplete: \(missing) is not on this server, or you may not read it"
                )
            }
            var answer = FHIRAnswer(status: 200)
            var entries: [JSONValue] = []
            for resource in contents.resources {
                if !entries.isEmpty { audit?.noteRead(resource) }
                answer.bytesRead += resource.record.value.count
                entries.append([
                    "fullUrl": .string("\(base)/\(resource.key.type)/\(resource.key.id)"),
                    "resource": resource.rendered,
                ])
            }
            let identifier: JSONValue = [
                "system": "urn:ietf:rfc:3986", "value": .string("urn:uuid:" + randomResourceID()),
            ]
            var bundle = JSONObject([
                "resourceType": "Bundle", "identifier": identifier, "type": "document",
                "timestamp": .string(Self.instantNow), "entry": .array(entries),
            ])
            if let warning = contents.warning {
                // A document cannot hold an OperationOutcome, and a header does not travel with it.
                let tag: JSONValue = [
                    "system": "urn:spine:document", "code": "incomplete",
                    "display": .string(warning),
                ]
                bundle.set("meta", to: ["tag": [tag]], after: "resourceType")
                answer.warning = warning
            }
            answer.body = .object(bundle)
            return answer
        }
    }
}
