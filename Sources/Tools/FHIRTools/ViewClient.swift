import Foundation
import JSON
import NHSRecords
import NIOHTTP1
import TextFiles

/// A client of SQL on FHIR's `$sql-run`.
package struct ViewClient {
    package struct Options: Sendable {
        package var format = "csv"
        package var hasHeader = true
        package var since: String?
        package var listsRemovals = false
        /// Ids.
        package var patients: [String] = []
        package var group: String?
        package var limit: Int?
        /// The file with the key of `getPseudonym()`.
        package var keyFile: String?

        package init() {}
    }

    private static let definitionBytesMax = 1 << 20

    private let client: Servers
    private let notify: (String) -> Void

    package init(servers: Servers, notify: @escaping (String) -> Void) {
        (client, self.notify) = (servers, notify)
    }

    /// - Parameters:
    ///   - view: the name of a built-in view, or a file.
    ///   - withPseudonyms: a built-in view gets the column `patient`.
    package static func definition(of view: String, withPseudonyms: Bool) throws -> JSONValue {
        let builtIn: [String: String] = PrescriptionViews.all(withPseudonyms: withPseudonyms)
        var text: [UInt8] = Array((builtIn[view] ?? "").utf8)
        do {
            if text.isEmpty {
                text = try ByteStream(file: OpenFile(reading: view)).read(definitionBytesMax + 1)
            }
        } catch {
            let names = builtIn.keys.sorted().joined(separator: ", ")
            throw ToolError("\(view): \(error). The built-in views are \(names)")
        }
        guard text.count <= definitionBytesMax else {
            throw ToolError("\(view) is larger than \(definitionBytesMax) bytes")
        }

        do { return try JSONParser.parse(text.withoutByteOrderMark) } catch {
            throw ToolError("\(view) is not JSON: \(error)")
        }
    }

    /// Blocks.
    ///
    /// - Parameters:
    ///   - view: as for `definition`, or `Library/ID`.
    ///   - path: nil for standard output. The file appears only when it is complete.
    package func run(_ view: String, _ options: Options, to path: String?) throws {
        let body: JSONValue = [
            "resourceType": "Parameters", "parameter": .array(try Self.parameters(view, options)),
        ]
        var headers: HTTPHeaders = ["Accept": "*/*", "Prefer": "error-line"]
        if let file = options.keyFile {
            let key: String = try TextFile.read(file, bytesMax: 1_024).filter { !$0.isWhitespace }
            // Any other file may be another secret, or break the header.
            guard key.utf8.count == 64, key.allSatisfy(\.isHexDigit) else {
                throw ToolError(
                    "\(file) must hold 64 hexadecimal digits, as from: openssl rand -hex 32")
            }
            headers.add(name: "X-Pseudonym-Key", value: key)
        }
        let table = try TableFile(path)
        let response = try client.send(
            .POST, "$sql-run", headers: headers,
            body: body.serialized(), isRead: true
        ) { offset, bytes in
            try table.receive(bytes, at: offset)
        }
        guard response.status == 200 else { throw ToolError("the view failed: \(response.cause)") }
        for warning in response.headers["Warning"] { notify(warning) }
        try table.finish()
        if let time = response.headers.first(name: "X-Transaction-Time") {
            notify("transaction time \(time)")
        }
    }

    private static func parameters(_ view: String, _ options: Options) throws -> [JSONValue] {
        func reference(_ name: String, _ text: String) -> JSONValue {
            ["name": .string(name), "valueReference": ["reference": .string(text)]]
        }
        var all: [JSONValue] = [
            ["name": "_format", "valueCode": .string(options.format)],
            ["name": "header", "valueBoolean": .bool(options.hasHeader)],
        ]
        if view.hasPrefix("Library/") {
            all.append(reference("subjectReference", view))
        } else {
            all.append([
                "name": "subjectResource",
                "resource": try definition(of: view, withPseudonyms: options.keyFile != nil),
            ])
        }
        all += options.patients.map { reference("patient", "Patient/\($0)") }
        if let group = options.group { all.append(reference("group", "Group/\(group)")) }
        if let since = options.since {
            all.append(["name": "_since", "valueInstant": .string(since)])
        }
        if options.listsRemovals { all.append(["name": "removals", "valueBoolean": true]) }
        if let limit = options.limit {
            all.append(["name": "_limit", "valueInteger": .number("\(limit)")])
        }
        return all
    }
}
