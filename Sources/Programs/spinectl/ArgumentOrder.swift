import ArgumentParser

/// Lets the options that verbs share stand before the verb, or between its words, as etcdctl's users write them:
/// `spinectl --endpoints H:P put k v` is read as `spinectl put --endpoints H:P k v`.
enum ArgumentOrder {
    /// Each takes a value.
    private static let sharedOptions: Set<String> = [
        "--endpoints", "--keyspace", "--timeout", "--output", "-o", "--cacert", "--cert", "--key",
        "--url", "--credentials", "--context", "--token-file", "--base",
    ]

    /// How many words a shared option takes up with its value; nil for any other word.
    private static func length(ofOption word: String) -> Int? {
        guard sharedOptions.contains(String(word.prefix { $0 != "=" })) else { return nil }
        return word.contains("=") ? 1 : 2
    }

    /// Where the words that may name a command are: before the first option that is not shared, and after `help`.
    static func verbIndices(in arguments: [String]) -> [Int] {
        var (indices, index) = ([Int](), arguments.first == "help" ? 1 : 0)
        while index < arguments.count {
            if let count = length(ofOption: arguments[index]) {
                index += count
                continue
            }
            if arguments[index].hasPrefix("-") { break }
            indices.append(index)
            index += 1
        }
        return indices
    }

    static func verbFirst(_ arguments: [String], of root: any ParsableCommand.Type) -> [String] {
        var (command, words, options) = (root, [String](), [String]())
        var rest = arguments[...]
        while let word = rest.first, !command.configuration.subcommands.isEmpty {
            if let count = length(ofOption: word) {
                options += rest.prefix(count)
                rest = rest.dropFirst(count)
            } else if let next = command.subcommand(named: word) {
                command = next
                words.append(rest.removeFirst())
            } else {
                // So that the error names a misspelt verb, and not an option.
                if !word.hasPrefix("-"), command.configuration.defaultSubcommand == nil {
                    return words + rest
                }
                break
            }
        }
        return words + options + rest
    }
}

extension ParsableCommand {
    static func subcommand(named word: String) -> (any ParsableCommand.Type)? {
        configuration.subcommands.first {
            $0._commandName == word || $0.configuration.aliases.contains(word)
        }
    }
}
