import ArgumentParser
import Foundation
import Testing

@testable import spinectl

/// Command lines are parsed and validated, never run. `Tests/Process/Compatibility/command_lines_test.py` has those of `spined`.
@Suite(
    .enabled(
        if: (try? ContextSelection.select(named: nil, hasAddress: false)) == nil,
        "some verbs refuse a current context"))
struct ReleasedCommandLineTests {
    private func parse(_ words: [String]) throws -> any ParsableCommand {
        let words = Spinectl.normalised(words)
        return try Spinectl.root(for: words).parseAsRoot(words)
    }

    /// The commands that no longer have their released names.
    private let moved: [String: any ParsableCommand.Type] = [
        "snapshot create": BackupCreateCommand.self, "snapshot verify": BackupVerifyCommand.self,
        "snapshot restore": BackupRestoreCommand.self,
        "snapshot abort": BackupAbortRestoreCommand.self,
        "snapshot release": BackupReleaseCommand.self,
        "snapshot open-empty": BackupOpenEmptyCommand.self,
        "drill run": DrillRunCommand.self, "drill verify": DrillVerifyCommand.self,
        "hold list": HoldListCommand.self, "hold set": HoldSetCommand.self,
        "hold release": HoldReleaseCommand.self, "members": MemberListCommand.self,
        "keyspace describe": KeyspaceCommand.Show.self,
        "user add": UserCommand.Create.self, "user get": UserCommand.Show.self,
        "role add": RoleCommand.Create.self, "role get": RoleCommand.Show.self,
    ]

    private func releasedCommand(of words: [String]) -> any ParsableCommand.Type {
        if let command = moved[words.prefix(2).joined(separator: " ")] ?? moved[words[0]] {
            return command
        }
        let named = Spinectl.command(namedBy: words)
        return named.configuration.defaultSubcommand ?? named
    }

    @Test func everyReleasedCommandLineReachesItsCommand() throws {
        let folder = URL(filePath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent()
            .deletingLastPathComponent().appending(path: "Fixtures")
        var seen: Set<Substring> = []
        var reached: Set<ObjectIdentifier> = []
        for release in try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted() {
            let file = folder.appending(path: "\(release)/command-lines.jsonl")
            guard FileManager.default.fileExists(atPath: file.path) else { continue }
            for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
                let words = try JSONDecoder().decode([String].self, from: Data(line.utf8))
                guard words.first == "spinectl", seen.insert(line).inserted else { continue }
                do {
                    let arguments = Array(words.dropFirst())
                    let found = ObjectIdentifier(type(of: try parse(arguments)))
                    let wanted = ObjectIdentifier(releasedCommand(of: arguments))
                    #expect(found == wanted, "\(release): \(line)")
                    reached.insert(found)
                } catch {
                    let command = words.joined(separator: " ")
                    Issue.record(
                        "\(release) accepted `\(command)`: \(Spinectl.message(for: error))")
                }
            }
        }
        #expect(seen.count > 300)
        let missed: [String] = moved.filter { !reached.contains(ObjectIdentifier($0.value)) }.map(
            \.key)
        #expect(missed.isEmpty)
    }

    @Test(arguments: [
        ("-o json snapshot --context c abort", "backup abort-restore -o json --context c"),
        ("--keyspace=k hold list", "retention hold list --keyspace=k"),
        ("--context members user get add", "user show --context members add"),
        ("help snapshot restore", "help backup restore"), ("help drill", "help backup drill"),
        ("snapshot --help", "backup --help"), ("snapshot prune", "snapshot prune"),
        ("put snapshot create", "put snapshot create"), ("get members", "get members"),
    ])
    func onlyTheNameOfACommandIsReplaced(line: String, expected: String) {
        let words: [String] = line.split(separator: " ").map(String.init)
        #expect(Spinectl.normalised(words).joined(separator: " ") == expected)
    }

    @Test func anIgnoredKeyspaceIsNotSentToTheCluster() throws {
        let command = try parse(["--keyspace", "notes", "snapshot", "create", "point"])
        let create = try #require(command as? BackupCreateCommand)
        #expect(create.connection.namedKeyspace == nil)
    }

    @Test func aCopyCannotBeLimitedToAKeyspace() throws {
        let words = ["backup", "copy", "--to", "copy"]
        _ = try parse(words)
        #expect(throws: (any Error).self) { _ = try parse(words + ["--keyspace", "notes"]) }
    }
}
