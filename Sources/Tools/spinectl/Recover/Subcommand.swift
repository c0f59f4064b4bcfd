import ArgumentParser
import Foundation
import Synchronization

/// Runs another verb in this process, and returns its JSON output.
enum Subcommand {
    final class Capture: Sendable {
        let text = Mutex("")
    }

    final class Log: Sendable {
        /// Further warnings may be repeated.
        private static let warningsMax = 1_000

        private let file: FileHandle
        private let warnings = Mutex<Set<String>>([])

        init(_ file: FileHandle) { self.file = file }

        /// - Returns: false for a warning that an earlier verb has given.
        func add(_ line: String) -> Bool {
            let isNew = warnings.withLock {
                !line.hasPrefix("warning: ") || $0.count == Self.warningsMax
                    || $0.insert(line).inserted
            }
            // The line also goes to standard error, and a full disk must not stop a step halfway.
            if isNew {
                try? file.write(contentsOf: Data("\(Date().ISO8601Format()) \(line)\n".utf8))
            }
            return isNew
        }
    }

    /// `OutputOptions.print` writes here instead.
    @TaskLocal static var capture: Capture?
    /// `complain` writes here too.
    @TaskLocal static var log: Log?

    @discardableResult
    static func run<Verb: AsyncParsableCommand>(
        _ verb: Verb.Type, _ arguments: [String]...,
        adjusting adjust: (inout Verb) -> Void = { _ in }
    ) async throws -> Data {
        var command: Verb
        do { command = try verb.parse(["--output=json"] + arguments.joined()) } catch {
            throw refusal("\(verb._commandName): \(verb.message(for: error))")
        }
        adjust(&command)
        let output = Capture()
        try await $capture.withValue(output) { try await command.run() }
        return output.text.withLock { Data($0.utf8) }
    }

    static func decode<Result: Decodable>(_ output: Data) throws -> Result {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try decoder.decode(Result.self, from: output)
    }

    /// Leaves out the options that are nil. A value may start with a dash.
    static func options(_ values: KeyValuePairs<String, String?>) -> [String] {
        values.flatMap { name, value in value.map { repeated(name, [$0]) } ?? [] }
    }

    static func repeated(_ name: String, _ values: [String]) -> [String] {
        values.flatMap { $0.isEmpty ? ["--\(name)", ""] : ["--\(name)=\($0)"] }
    }
}
