import Primitives

/// What of this node's state is to be taken anew from the other members: `DATA-DIR/rebuild`, so that a
/// node which stops meanwhile goes on with it (docs/operations/integrity.md). An operator may write it, too: an
/// empty file asks for everything.
struct RebuildMark: Hashable, Sendable {
    private static let fileName = "rebuild"
    private static let everything = "state"

    /// The engine itself is damaged: its directory is set aside.
    var isEverything = false
    var groups: Set<GroupID> = []

    var isEmpty: Bool { !isEverything && groups.isEmpty }

    static func read(in path: String) throws(ConfigurationError) -> RebuildMark {
        var mark = RebuildMark()
        guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else { return mark }
        let lines = text.split(whereSeparator: \.isNewline).map { $0.split(separator: " ") }
        for words in lines {
            switch words.first {
            case "version", "crc32c", nil: continue
            case "state" where words.count == 1: mark.isEverything = true
            case "group" where words.count == 2:
                guard let number = UInt32(words[1]) else { throw unreadable(path) }
                mark.groups.insert(GroupID(number))
            default: throw unreadable(path)
            }
        }
        if mark.groups.isEmpty { mark.isEverything = true }
        return mark
    }

    private static func unreadable(_ path: String) -> ConfigurationError {
        ConfigurationError(
            "--data-dir \(path): the file \(fileName) cannot be read; empty it to rebuild the "
                + "whole state from the other members")
    }

    /// Durable when it returns. There is no file while nothing is to be done.
    func write(in path: String) throws(ConfigurationError) {
        guard !isEmpty else { return try DataDirectory.remove(Self.fileName, in: path) }
        var body = "version 1\n"
        if isEverything { body += "\(Self.everything)\n" }
        for group in groups.sorted() { body += "group \(group.rawValue)\n" }
        try DataDirectory.replace(Self.fileName, in: path, with: body)
    }
}
