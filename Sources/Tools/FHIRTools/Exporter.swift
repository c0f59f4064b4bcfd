import FHIRCore
import Foundation
import JSON
import NIOHTTP1

/// A client of the Bulk Data Access protocol: kick-off, status, download and delete requests.
package struct Exporter {
    package enum Scope: Sendable {
        case system, patients
        case group(String)
    }

    package struct File: Encodable, Sendable {
        package var path: String
        package var type: String
        package var resources: Int
    }

    package struct Summary: Encodable, Sendable {
        package var transactionTime: String
        package var files: [File]
        /// OperationOutcome files that list resources which the server could not export.
        package var errors: [File]
    }

    private let client: FHIRClient
    private let directory: String
    private let progress: (String) -> Void
    private let warn: (String) -> Void

    package init(
        servers: Servers, directory: String, progress: @escaping (String) -> Void,
        warn: @escaping (String) -> Void
    ) {
        client = FHIRClient(servers)
        self.directory = directory
        self.progress = progress
        self.warn = warn
    }

    /// Blocks. Files that were complete before a failure stay in the directory.
    package func run(_ scope: Scope, types: [String], since: String?) throws -> Summary {
        try prepareDirectory()
        let job = try start(scope, types: types, since: since)
        defer { delete(job) }
        let manifest = try wait(for: job)
        guard let time = manifest["transactionTime"]?.string else {
            throw ToolError("the export's manifest has no transactionTime")
        }
        return Summary(
            transactionTime: time,
            files: try download(manifest["output"], prefix: "")
                + download(manifest["deleted"], prefix: "deleted."),
            errors: try download(manifest["error"], prefix: "error."))
    }

    private func prepareDirectory() throws {
        let names: [String]
        do {
            try FileManager.default.createDirectory(
                atPath: directory, withIntermediateDirectories: true)
            names = try FileManager.default.contentsOfDirectory(atPath: directory)
        } catch {
            throw ToolError("cannot use \(directory) as a directory: \(error.localizedDescription)")
        }
        if let name = names.sorted().first(where: { InputFiles.format(of: $0) == "ndjson" }) {
            throw ToolError("\(directory) already holds \(name); export to another directory")
        }
    }

    private func start(_ scope: Scope, types: [String], since: String?) throws -> String {
        var path: String
        switch scope {
        case .system: path = "$export"
        case .patients: path = "Patient/$export"
        case .group(let id): path = "Group/\(escaped(id))/$export"
        }
        var query = types.isEmpty ? [] : ["_type=" + types.map(escaped).joined(separator: ",")]
        if let since { query.append("_since=" + escaped(since)) }
        if !query.isEmpty { path += "?" + query.joined(separator: "&") }
        let response = try client.send(.GET, path, headers: ["Prefer": "respond-async"])
        guard response.status == 202, let url = response.headers.first(name: "Content-Location")
        else { throw ToolError("the server did not start the export: \(response.cause)") }
        return try client.servers.relative(url)
    }

    private func wait(for job: String) throws -> JSONValue {
        while true {
            let response = try client.send(.GET, job, headers: ["Accept": "application/json"])
            if response.status == 200, let manifest = response.json { return manifest }
            guard response.status == 202 else {
                throw ToolError("the export failed: \(response.cause)")
            }
            progress(response.headers.first(name: "X-Progress") ?? "waiting for the server")
            Thread.sleep(forTimeInterval: max(response.retryAfter ?? 1, 0.1))
        }
    }

    private func delete(_ job: String) {
        do {
            let response = try client.send(.DELETE, job)
            if !response.isSuccess, response.status != 404 { throw ToolError(response.cause) }
        } catch {
            warn("could not delete the export job \(job): \(error)")
        }
    }

    private func download(_ list: JSONValue?, prefix: String) throws -> [File] {
        var numbers: [String: Int] = [:]
        return try (list?.array ?? []).map { item in
            // The type becomes part of a file name.
            guard let type = item["type"]?.string, ResourceID.isValid(type),
                type.allSatisfy(\.isLetter),
                let url = item["url"]?.string
            else { throw ToolError("the export's manifest has a file without a valid type or url") }
            numbers[type, default: 0] += 1
            let name = "\(prefix)\(type).\(String(format: "%03d", numbers[type] ?? 0)).ndjson"
            var expected: Int?
            if case .number(let text)? = item["count"] { expected = Int(text) }
            let lines = try download(client.servers.relative(url), as: name, lines: expected)
            return File(path: "\(directory)/\(name)", type: type, resources: lines)
        }
    }

    /// Returns the number of lines.
    private func download(_ source: String, as name: String, lines expected: Int?) throws -> Int {
        let path = "\(directory)/\(name)"
        let temporary = "\(directory)/.\(name).\(getpid()).partial"
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_APPEND | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ToolError.system("cannot create \(temporary)") }
        let file = OpenFile(descriptor: descriptor)
        defer { unlink(temporary) }
        var (lines, isInLine) = (0, false)
        let response = try client.send(.GET, source, headers: ["Accept": "application/fhir+ndjson"])
        { offset, bytes in
            if offset == 0 {
                guard ftruncate(descriptor, 0) == 0 else {
                    throw ToolError.system("cannot truncate \(temporary)")
                }
                (lines, isInLine) = (0, false)
            }
            try file.write(bytes, name: temporary)
            lines += bytes.count { $0 == 0x0A }
            if let last = bytes.last { isInLine = last != 0x0A }
            progress("\(name): \(lines) resources")
        }
        guard response.status == 200 else {
            throw ToolError("cannot download \(name): \(response.cause)")
        }
        if isInLine { lines += 1 }
        if let expected, expected != lines {
            throw ToolError("\(name) has \(lines) resources, but the manifest says \(expected)")
        }
        guard fsync(file.descriptor) == 0 else {
            throw ToolError.system("cannot write \(temporary)")
        }
        // Unlike rename, link never replaces a file. Some file systems have no hard links.
        guard
            link(temporary, path) == 0
                || errno != EEXIST && access(path, F_OK) != 0 && rename(temporary, path) == 0
        else { throw ToolError.system("cannot create \(path)") }
        return lines
    }
}
