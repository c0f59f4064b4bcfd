import ArgumentParser

extension CommandConfiguration {
    /// A verb whose help ends with examples.
    ///
    /// - Parameter examples: shell commands. The help wraps at 80 columns, so split one that is longer than 76 with a
    ///   backslash and a line feed.
    init(
        commandName: String? = nil, abstract: String, discussion: String? = nil, examples: [String],
        subcommands: [any ParsableCommand.Type] = [], groupedSubcommands: [CommandGroup] = [],
        defaultSubcommand: (any ParsableCommand.Type)? = nil, aliases: [String] = []
    ) {
        let lines = examples.map { "  " + $0.split(separator: "\n").joined(separator: "\n    ") }
        let section = (["Examples:"] + lines).joined(separator: "\n")
        self.init(
            commandName: commandName, abstract: abstract,
            discussion: discussion.map { "\($0)\n\n\(section)" } ?? section,
            subcommands: subcommands, groupedSubcommands: groupedSubcommands,
            defaultSubcommand: defaultSubcommand, aliases: aliases)
    }
}
