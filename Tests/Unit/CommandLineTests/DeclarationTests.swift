import Testing

@testable import ArgumentParser
@testable import spinectl
@testable import spined

/// The checks that ArgumentParser makes at each start of a plain debug build. The builds of Cluster/run omit them.
@Suite struct DeclarationTests {
    private struct Clash: ParsableCommand {
        @Flag(name: .short) var force = false
        @Flag(name: .short) var follow = false
    }

    private func validate(_ command: any ParsableCommand.Type) throws {
        try command._validate(parent: nil)
        try command.configuration.subcommands.forEach(validate)
    }

    @Test func everyCommandDeclaresItsOptionsCorrectly() throws {
        try validate(Spined.self)
        try validate(Spinectl.self)
        #expect(throws: (any Error).self) { try validate(Clash.self) }
    }

    @Test func aLineThatStartsWithAVerbIsParsedByThatVerbAlone() {
        let root = Spinectl.root(for: ["get", "key"])
        #expect(root.configuration.subcommands.map { $0._commandName } == ["get"])
        #expect(
            root.helpMessage(for: GetCommand.self) == Spinectl.helpMessage(for: GetCommand.self))
        for words in [[], ["--help"], ["gte"]] {
            #expect(ObjectIdentifier(Spinectl.root(for: words)) == ObjectIdentifier(Spinectl.self))
        }
    }
}
