/// The flags with which a member that was added starts for the first time.
enum JoinOptions {
    /// - Parameter members: all members, with the new one.
    /// - Parameter format: a table quotes values for a shell. JSON quotes only the zone.
    static func make(
        name: String, zone: String?, id: UInt64,
        members: [(id: UInt64, name: String, peerURLs: [String])], format: OutputFormat
    ) -> [String] {
        func quoted(_ word: String) -> String { format == .json ? word : shellQuoted(word) }
        let own = members.first { $0.id == id }?.peerURLs ?? []
        let cluster = members.flatMap { member in
            member.peerURLs.map { "\(member.id == id ? name : member.name)=\($0)" }
        }
        return [
            "--name \(quoted(name))", "--initial-cluster-state existing",
            "--initial-advertise-peer-urls \(quoted(own.joined(separator: ",")))",
            "--initial-cluster \(quoted(cluster.joined(separator: ",")))",
        ] + (zone.map { ["--zone \(shellQuoted($0))"] } ?? [])
    }

    static func rows(_ options: [String]) -> [[String]] {
        [["Start it with an empty --data-dir and:"]] + options.map { ["  " + $0] }
    }

    private static func shellQuoted(_ word: String) -> String {
        word.allSatisfy { $0.isLetter || $0.isNumber || "-_./:=,[]".contains($0) }
            ? word : "'\(word.replacing("'", with: "'\\''"))'"
    }
}
