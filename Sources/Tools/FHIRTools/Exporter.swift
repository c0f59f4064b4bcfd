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

    /// A failure that resuming would only repeat.
    private struct Abandoned: Error { var cause: String }

    private let client: Servers
    private let directory: String
    private let progress: (String) -> Void
    private let warn: (String) -> Void

    package init(
        servers: Servers, directory: String, progress: @escaping (String) -> Void,
        warn: @escaping (String) -> Void
    ) {
        client = servers
        self.directory = directory
        self.progress = progress
        self.warn = warn
    }

    /// Blocks. Resumes the same export if the directory holds an unfinished one.
    package func run(_ scope: Scope, types: [String], since: String?) throws -> Summary {
        let target = try ExportDirectory(directory)
        let job = try resumeOrStart(request(scope, types: types, since: since), in: target)
        let result: Result<Summary, ToolError>
        do {
            let manifest = try wait(for: job)
            guard let time = manifest["transactionTime"]?.string else {
                throw Abandoned(cause: "the export's manifest has no transactionTime")
            }
            result = .success(
                Summary(
                    transactionTime: time,
                    files: try download(manifest["output"], prefix: "", to: target)
                        + download(manifest["deleted"], prefix: "deleted.", to: target),
                    errors: try download(manifest["error"], prefix: "error.", to: target)))
        } catch let failure as Abandoned {
            result = .failure(ToolError(failure.cause))
        } catch let failure as ToolError {
            throw ToolError("\(failure). Run the same command again to resume")
        }
        try target.clear()
        delete(job)
        return try result.get()
    }

    /// Returns the job's status URL.
    private func resumeOrStart(_ request: String, in target: ExportDirectory) throws -> String {
        var obstacle = ""
        if let earlier = target.progress {
            obstacle = ", from an unfinished export with other options"
            if earlier.request == request {
                let status = try client.send(
                    .GET, earlier.job, headers: ["Accept": "application/json"])
                if !status.isGone {
                    warn("resuming the unfinished export in \(directory)")
                    return earlier.job
                }
                obstacle = ", from an unfinished export that cannot be resumed (\(status.cause))"
            }
        }
        if let name = try target.firstCompleteFile() {
            throw ToolError(
                "\(directory) already holds \(name)\(obstacle); export to another directory")
        }
        let job = try start(request)
        if let earlier = target.progress {
            warn("discarding the partial files in \(directory)\(obstacle)")
            delete(earlier.job)
        }
        try target.clear()
        target.progress = .init(request: request, job: job)
        try target.save()
        return job
    }

    private func request(_ scope: Scope, types: [String], since: String?) -> String {
        var path: String
        switch scope {
        case .system: path = "$export"
        case .patients: path = "Patient/$export"
        case .group(let id): path = "Group/\(escaped(id))/$export"
        }
        var query = types.isEmpty ? [] : ["_type=" + types.map(escaped).joined(separator: ",")]
        if let since { query.append("_since=" + escaped(since)) }
        if !query.isEmpty { path += "?" + query.joined(separator: "&") }
        return path
    }

    private func start(_ request: String) throws -> String {
        let response = try client.send(.GET, request, headers: ["Prefer": "respond-async"])
        guard response.status == 202, let url = response.headers.first(name: "Content-Location")
        else { throw ToolError("the server did not start the export: \(response.cause)") }
        for warning in response.headers["Warning"] { warn(warning) }
        return try client.relative(url)
    }

    private func wait(for job: String) throws -> JSONValue {
        while true {
            let response = try client.send(.GET, job, headers: ["Accept": "application/json"])
            if response.status == 200, let manifest = response.json { return manifest }
            guard response.status == 202 else {
                throw failure("the export failed", response)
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

    private func download(_ list: JSONValue?, prefix: String, to target: ExportDirectory) throws
        -> [File]
    {
        var numbers: [String: Int] = [:]
        return try (list?.array ?? []).map { item in
            // The type becomes part of a file name.
            guard let type = item["type"]?.string, ResourceID.isValid(type),
                type.allSatisfy(\.isLetter),
                let url = item["url"]?.string
            else {
                throw Abandoned(
                    cause: "the export's manifest has a file without a valid type or url")
            }
            numbers[type, default: 0] += 1
            let name = "\(prefix)\(type).\(String(format: "%03d", numbers[type] ?? 0)).ndjson"
            var expected: Int?
            if case .number(let text)? = item["count"] { expected = Int(text) }
            let lines = try download(
                client.relative(url), as: name, lines: expected, to: target)
            return File(path: "\(directory)/\(name)", type: type, resources: lines)
        }
    }

    /// Returns the number of lines.
    private func download(
        _ source: String, as name: String, lines expected: Int?, to target: ExportDirectory
    ) throws -> Int {
        var found = stat()
        if let saved = target.progress?.positions[name], saved.isComplete,
            stat("\(directory)/\(name)", &found) == 0
        {
            guard found.st_size == saved.bytes else {
                throw ToolError("\(name) has changed since it was downloaded, so delete it")
            }
            return saved.lines
        }
        let file = try ExportDownload(name, in: target)
        let response = try client.send(
            .GET, source + (file.resumable.checkpoint.map { "&_after=" + escaped($0) } ?? ""),
            headers: ["Accept": "application/fhir+ndjson", "Prefer": "checkpoints"]
        ) { offset, bytes in
            try file.receive(bytes, at: offset)
            progress("\(name): \(file.written.lines) resources")
        }
        guard response.status == 200 else { throw failure("cannot download \(name)", response) }
        let lines = try file.end()
        if let expected, expected != lines {
            throw Abandoned(
                cause: "\(name) has \(lines) resources, but the manifest says \(expected)")
        }
        try file.publish()
        return lines
    }

    /// A new token, or another member, may get further.
    private func failure(_ action: String, _ response: ServerResponse) -> any Error {
        let text = "\(action): \(response.cause)"
        return response.isGone ? Abandoned(cause: text) : ToolError(text)
    }
}

extension ServerResponse {
    fileprivate var isGone: Bool { status == 404 || status == 410 }
}
