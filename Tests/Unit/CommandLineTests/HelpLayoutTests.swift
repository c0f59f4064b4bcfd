import ArgumentParser
import NodeRuntime
import Testing

@testable import spinectl
@testable import spined

@Suite struct HelpLayoutTests {
    private func leaves(of command: any ParsableCommand.Type) -> [any ParsableCommand.Type] {
        let children = command.configuration.subcommands
        return children.isEmpty ? [command] : children.flatMap { leaves(of: $0) }
    }

    private func lines(_ help: String) -> [Substring] { help.split(separator: "\n") }

    private func help(of command: any ParsableCommand.Type) -> [Substring] {
        if command is Spined.Type { return fullHelp(of: command) }
        let plain: String = Spinectl.helpMessage(for: command, includeHidden: false, columns: 80)
        return lines(VerbHelp.arranged(plain, of: command))
    }

    /// The help with every option that the command accepts.
    private func fullHelp(of command: any ParsableCommand.Type) -> [Substring] {
        let sections =
            command is Spined.Type ? Spined.optionSections : OptionSection.all(of: command)
        return lines(HelpLayout.arranged(command.helpMessage(columns: 80), in: sections))
    }

    @Test func everyHelpKeepsItsLinesAndStartsWithFewOptions() {
        for command in leaves(of: Spinectl.self) + [Spined.self] {
            let plain: String = command.helpMessage(columns: 80)
            let arranged: [Substring] = help(of: command)
            let kept: [Substring] = fullHelp(of: command).filter { !$0.hasSuffix("OPTIONS:") }
                .sorted()
            let given: [Substring] = lines(plain).filter { $0 != "OPTIONS:" }.sorted()
            #expect(kept == given, "\(command)")

            let first = arranged.drop { !$0.hasSuffix("OPTIONS:") }.dropFirst()
                .prefix { $0.hasPrefix(" ") }
            let count: Int = first.count { $0.hasPrefix("  -") }
            #expect(count <= 12, "\(command) needs more sections")

            let words = Set(plain.split { " ,\n".contains($0) })
            let unknown: [String] = OptionSection.own(of: command).flatMap(\.names).filter { name in
                name.hasSuffix("*")
                    ? !words.contains(where: { $0.hasPrefix("--\(name.dropLast())") })
                    : !words.contains("--\(name)")
            }
            #expect(unknown.isEmpty, "\(command)")
        }
    }

    @Test func aRestoreListsItsOptionsByMode() {
        let command = Spinectl.command(namedBy: ["help", "backup", "restore"])
        let help: [Substring] = help(of: command)
        let titles: [Substring] = help.filter { $0.hasSuffix("OPTIONS:") }
        #expect(titles.first == "COMMON OPTIONS:")
        func firstOption(under title: Substring) -> Substring? {
            guard let index = help.firstIndex(of: title) else { return nil }
            return help[index + 1].split(separator: " ").first
        }
        #expect(firstOption(under: "COMMON OPTIONS:") == "--identity")
        #expect(firstOption(under: "POINT IN TIME OPTIONS:") == "--latest")
        #expect(firstOption(under: "ONLINE RESTORE OPTIONS:") == "--endpoints")
        #expect(firstOption(under: "OFFLINE RESTORE OPTIONS:") == "--data-dir")
    }
}
