/// Options that the help of `spined` or `spinectl` lists under one title.
package struct OptionSection {
    let title: String
    /// Long names, without their dashes. One that ends in `*` is a prefix.
    package let names: [String]

    /// - Parameter names: with spaces between them.
    package init(_ title: String, _ names: String) {
        (self.title, self.names) = (title, names.split(separator: " ").map(String.init))
    }

    /// The first section. It also takes the options that no section names.
    package static func common(_ names: String) -> OptionSection { OptionSection("Common", names) }
}

/// Sorts the options of a long help into sections, with the common ones first. ArgumentParser's own titles cannot: it
/// prints titled options before the others, and gives a nested group the title of the outer one.
package enum HelpLayout {
    /// A help with more options than this gets sections.
    private static let unsortedOptionsMax = 10

    /// - Parameters:
    ///   - help: any message of ArgumentParser. One without a list of options is returned as it is.
    ///   - sections: at least one. An option belongs to the first that names it.
    package static func arranged(_ help: String, in sections: [OptionSection]) -> String {
        var lines: [Substring] = help.split(separator: "\n", omittingEmptySubsequences: false)
        guard let heading = lines.firstIndex(of: "OPTIONS:") else { return help }
        let end: Int = lines[heading...].firstIndex(of: "") ?? lines.endIndex
        var options = options(in: lines[(heading + 1)..<end])
        guard options.count > unsortedOptionsMax else { return help }

        var bodies: [[Substring]] = sections.map { section in
            section.names.flatMap { name -> [Substring] in
                func isNamed(_ option: (name: String, lines: [Substring])) -> Bool {
                    name.hasSuffix("*")
                        ? option.name.hasPrefix(name.dropLast()) : option.name == name
                }
                defer { options.removeAll(where: isNamed) }
                return options.filter(isNamed).flatMap(\.lines)
            }
        }
        bodies[0] += options.flatMap(\.lines)
        let blocks: [[Substring]] = zip(sections, bodies).filter { !$1.isEmpty }.map {
            ["\($0.title.uppercased()) OPTIONS:"] + $1
        }
        lines.replaceSubrange(heading..<end, with: Array(blocks.joined(separator: [""])))
        return lines.joined(separator: "\n")
    }

    /// The first line of an option is like `  -o, --output <output>   The format.`
    private static func options(in lines: ArraySlice<Substring>) -> [(
        name: String, lines: [Substring]
    )] {
        var options: [(name: String, lines: [Substring])] = []
        for line in lines {
            if line.hasPrefix("  -") || options.isEmpty {
                let long: Substring = line.split(separator: " ").first { $0.hasPrefix("--") } ?? ""
                options.append((String(long.dropFirst(2).prefix { $0 != "," && $0 != "/" }), []))
            }
            options[options.count - 1].lines.append(line)
        }
        return options
    }
}
