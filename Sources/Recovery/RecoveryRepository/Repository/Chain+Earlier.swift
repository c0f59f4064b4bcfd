import BackupRepository

extension Chain {
    /// Release 0.2.0 does not say to which keyspace a shard belongs. Later manifests do, and a manifest has the shards
    /// of only one keyspace with a name.
    static func nameFamilies(in entries: inout [Entry]) {
        var families: [String: String] = [:]
        for index in entries.indices.reversed() {
            let shards = entries[index].parts.enumerated().filter(\.element.isShard)
            for (_, own) in Dictionary(grouping: shards, by: \.element.keyspaceName) {
                let first = own[0].element
                let family =
                    first.family != first.identity
                    ? first.family
                    : own.lazy.compactMap { families[$0.element.identity] }.first ?? first.identity
                for (offset, part) in own {
                    if part.family != family { entries[index].parts[offset].family = family }
                    families[part.identity] = family
                    for ancestor in part.ancestors ?? [] { families[ancestor.identity] = family }
                }
            }
        }
    }
}
