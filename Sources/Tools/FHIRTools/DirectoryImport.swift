import Foundation
import JSON
import NHSRecords
import NIOHTTP1

/// A valid ODS file, whatever encoding it was saved in.
package struct DirectoryFile: Sendable {
    /// Where Windows-1252 differs from Latin-1: 0x80 to 0x9F.
    private static let windows = Array("€ ‚ƒ„…†‡ˆ‰Š‹Œ Ž  ‘’“”•–—˜™š›œ žŸ".unicodeScalars)

    package let path: String
    package let content: OrganisationFile
    fileprivate let text: String

    package init(path: String) throws {
        self.path = path
        do {
            text = try Self.text(of: ByteStream(file: OpenFile(reading: path)).decompressed())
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

    private static func text(of stream: ByteStream) throws -> String {
        let start = try stream.peek(4)
        guard start != [0x50, 0x4B, 3, 4], start != [0xD0, 0xCF, 0x11, 0xE0] else {
            throw ToolError(
                "this is a ZIP archive or a workbook; extract the CSV file, or save it as CSV")
        }
        let bytes = try stream.utf8().read(OrganisationFile.bytesMax + 1)
        if let text = String(validating: bytes, as: UTF8.self) { return text }
        // Line by line, because rows may have been pasted from another file.
        let lines: [String] = bytes.split(separator: 0x0A, omittingEmptySubsequences: false).map {
            line in
            String(validating: line, as: UTF8.self)
                ?? String(String.UnicodeScalarView(line.map(scalar)))
        }
        return lines.joined(separator: "\n")
    }

    private static func scalar(_ byte: UInt8) -> Unicode.Scalar {
        0x80..<0xA0 ~= byte ? windows[Int(byte) - 0x80] : Unicode.Scalar(byte)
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
        let response = try FHIRClient(beside("/organisation-data-terminology-api/lists")).send(
            method, "", body: body)
        guard response.isSuccess,
            let value = try? JSONDecoder().decode(type, from: Data(response.body))
        else { throw ToolError(response.cause) }
        return value
    }
}
