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

    private func releasedCommand(of words: [String]) -> any ParsableCommand.Type {
        let named = Spinectl.command(namedBy: words)
        return named.configuration.defaultSubcommand ?? named
    }

    @Test func everyReleasedCommandLineReachesItsCommand() throws {
        let folder = URL(filePath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent()
            .deletingLastPathComponent().appending(path: "Fixtures")
        var seen: Set<Substring> = []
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
                } catch {
                    let command = words.joined(separator: " ")
                    Issue.record(
                        "\(release) accepted `\(command)`: \(Spinectl.message(for: error))")
                }
            }
        }
        #expect(seen.count > 300)
    }

    @Test(arguments: [
        "snapshot create point", "drill verify report", "hold list", "members",
        "keyspace describe notes",
    ])
    func aCommandHasNoHiddenName(line: String) {
        #expect(throws: (any Error).self) {
            _ = try parse(line.split(separator: " ").map(String.init))
        }
    }

    @Test func usersAndRolesAlsoHaveEtcdctlsVerbs() throws {
        #expect(try parse(["user", "add", "ada", "--no-password"]) is UserCommand.Create)
        #expect(try parse(["user", "get", "ada"]) is UserCommand.Show)
        #expect(try parse(["role", "add", "clerk"]) is RoleCommand.Create)
        #expect(try parse(["role", "get", "clerk"]) is RoleCommand.Show)
    }

    @Test func anIgnoredKeyspaceIsNotSentToTheCluster() throws {
        let command = try parse(["--keyspace", "notes", "backup", "create", "point"])
        let create = try #require(command as? BackupCreateCommand)
        #expect(create.connection.namedKeyspace == nil)
    }

    @Test func aCopyCannotBeLimitedToAKeyspace() throws {
        let words = ["backup", "copy", "--to", "copy"]
        _ = try parse(words)
        #expect(throws: (any Error).self) { _ = try parse(words + ["--keyspace", "notes"]) }
    }
}
