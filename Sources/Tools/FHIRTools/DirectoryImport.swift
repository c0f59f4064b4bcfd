import TextFiles
import Foundation
import JSON
import NHSRecords
import NIOHTTP1

/// A valid ODS file.
package struct DirectoryFile: Sendable {

    package let path: String
    package let content: OrganisationFile
    fileprivate let text: String

    package init(path: String, encoding: TextFile.Encoding) throws {
        self.path = path
        do {
            text = try Self.text(
                of: ByteStream(file: OpenFile(reading: path)).decompressed(), as: encoding)
            content = try OrganisationFile(text)
        } catch {
            throw ToolError("\(path): \((error as? ServiceError)?.diagnostics ?? "\(error)")")
        }
    }

    /// Throws if a file undoes an earlier one. The server could refuse it only after the earlier one has been written.
    package static func requireOrder(of files: [DirectoryFile]) throws {
        var lists: [Organisation.Kind: OrganisationList] = [:]
        for file in files {
            let earlier = lists[file.content.kind] ?? OrganisationList(file.content.kind)
            let (list, _, stepBack) = earlier.importing(
                file.content, isComplete: false, replaces: false, at: Date().ISO8601Format())
            if let stepBack {
                throw ToolError(
                    "\(file.path), after the files before it: \(stepBack). Give the oldest file first, or --allow-older"
                )
            }
            lists[file.content.kind] = list ?? earlier
        }
    }

    private static func text(of stream: ByteStream, as encoding: TextFile.Encoding) throws -> String
    {
        let start = try stream.peek(4)
        guard start != [0x50, 0x4B, 3, 4], start != [0xD0, 0xCF, 0x11, 0xE0] else {
            throw ToolError(
                "this is a ZIP archive or a workbook; extract the CSV file, or save it as CSV")
        }

        return try stream.text(as: encoding, bytesMax: OrganisationFile.bytesMax)
    }
}

/// A list of organisations, as the server reports it.
package struct DirectoryListSummary: Codable, Sendable {
    package var list, state: String
    package var organisations: Int
    package var completed, dated: String?
    /// Of an import.
    package var counts: [String: Int]?
    package var notes: [String]?
}

/// These block until the server has responded.
extension Servers {
    package func directoryLists() throws -> [DirectoryListSummary] {
        struct Status: Decodable { var lists: [DirectoryListSummary] }
        return try callDirectory(.GET, body: [], Status.self).lists
    }

    /// - Parameter isComplete: nil lets the server judge by the number of rows.
    package func load(
        _ file: DirectoryFile, isComplete: Bool?, replaces: Bool, allowsOlder: Bool, isDryRun: Bool
    ) throws -> DirectoryListSummary {
        var body: JSONValue = [
            "csv": .string(file.text), "replace": .bool(replaces), "dryRun": .bool(isDryRun),
        ]
        body = body.with("complete", isComplete.map(JSONValue.bool))
        if allowsOlder { body = body.with("allowOlder", JSONValue.bool(true)) }
        do {
            return try callDirectory(.POST, body: body.serialized(), DirectoryListSummary.self)
        } catch var error as ToolError {
            error.description = "\(file.path): \(error)"
            if isDryRun { error.isOutcomeUnknown = false }
            throw error
        }
    }

    private func callDirectory<Value: Decodable>(
        _ method: HTTPMethod, body: [UInt8], _ type: Value.Type
    ) throws -> Value {
        let response = try beside("/organisation-data-terminology-api/lists").send(
            method, "", body: body)
        guard response.isSuccess,
            let value = try? JSONDecoder().decode(type, from: Data(response.body))
        else { throw ToolError(response.cause) }
        return value
    }
}
