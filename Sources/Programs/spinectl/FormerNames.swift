/// The names that commands had in earlier releases. They keep working, and no help shows them
/// (docs/decisions/0058-command-line.md).
enum FormerNames {
    /// Each replaces the first words of a command line.
    private static let moves: [(former: [String], current: [String])] = [
        (["snapshot", "create"], ["backup", "create"]),
        (["snapshot", "verify"], ["backup", "verify"]),
        (["snapshot", "restore"], ["backup", "restore"]),
        (["snapshot", "abort"], ["backup", "abort-restore"]),
        (["snapshot", "release"], ["backup", "release"]),
        (["snapshot", "open-empty"], ["backup", "open-empty"]),
        (["drill"], ["backup", "drill"]),
        (["hold"], ["retention", "hold"]),
        (["members"], ["member", "list"]),
        (["keyspace", "describe"], ["keyspace", "show"]),
        (["user", "add"], ["user", "create"]),
        (["user", "get"], ["user", "show"]),
        (["role", "add"], ["role", "create"]),
        (["role", "get"], ["role", "show"]),
    ]

    static func replaced(in arguments: [String]) -> [String] {
        let indices: [Int] = ArgumentOrder.verbIndices(in: arguments)
        let words: [String] = indices.map { arguments[$0] }
        var result = arguments
        if let move = moves.first(where: { words.starts(with: $0.former) }) {
            for index in indices[1..<move.former.count].reversed() { result.remove(at: index) }
            result.replaceSubrange(indices[0]...indices[0], with: move.current)
        } else if words == ["snapshot"] {
            // Only for its help: `snapshot prune` was an error, and must not start to delete backups.
            result[indices[0]] = "backup"
        }
        return result
    }
}
