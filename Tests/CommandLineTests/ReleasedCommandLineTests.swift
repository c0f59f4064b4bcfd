import ArgumentParser
import Foundation
import Testing

@testable import spinectl

/// Command lines are parsed and validated, never run. `Tests/Compatibility/command_lines_test.py` has those of `spined`.
@Suite(
    .enabled(
        if: (try? ContextSelection.select(named: nil, hasAddress: false)) == nil,
        "some verbs refuse a current context"))
struct ReleasedCommandLineTests {
    private func parse(_ words: [String]) throws -> any ParsableCommand {
        let words = ArgumentOrder.verbFirst(words, of: Spinectl.self)
        return try Spinectl.root(for: words).parseAsRoot(words)
    }

    @Test func everyReleasedCommandLineParses() throws {
        let folder = URL(filePath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent().appending(path: "Compatibility")
        var seen: Set<Substring> = []
        for release in try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted() {
            let file = folder.appending(path: "\(release)/command-lines.jsonl")
            guard FileManager.default.fileExists(atPath: file.path) else { continue }
            for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
                let words = try JSONDecoder().decode([String].self, from: Data(line.utf8))
                guard words.first == "spinectl", seen.insert(line).inserted else { continue }
                do {
                    _ = try parse(Array(words.dropFirst()))
                } catch {
                    let command = words.joined(separator: " ")
                    Issue.record(
                        "\(release) accepted `\(command)`: \(Spinectl.message(for: error))")
                }
            }
        }
        #expect(seen.count > 300)
    }

    @Test func anIgnoredKeyspaceIsNotSentToTheCluster() throws {
        let command = try parse(["--keyspace", "notes", "snapshot", "create", "point"])
        let create = try #require(command as? SnapshotCreateCommand)
        #expect(create.connection.namedKeyspace == nil)
    }

    @Test func aCopyCannotBeLimitedToAKeyspace() throws {
        let words = ["backup", "copy", "--to", "copy"]
        _ = try parse(words)
        #expect(throws: (any Error).self) { _ = try parse(words + ["--keyspace", "notes"]) }
    }
}
