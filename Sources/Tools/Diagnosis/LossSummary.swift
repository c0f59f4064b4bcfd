import MultiRaft

/// Which members and zones the cluster cannot lose now, for `spinectl zones`.
package struct LossSummary: Encodable, Sendable {
    package struct Need: Encodable, Sendable {
        package var name: String
        /// The keyspaces and shards whose writes would stop.
        package var keyspaces: [String]
    }

    /// The keyspaces and shards whose healthy voters cannot commit.
    package let unavailable: [String]
    package let neededZones: [Need]
    package let neededMembers: [Need]

    package init(_ groups: [GroupFacts]) {
        func needs(_ needed: (GroupFacts) -> [String]) -> [Need] {
            var keyspaces: [String: [String]] = [:]
            for group in groups {
                for name in needed(group) { keyspaces[name, default: []].append(group.name) }
            }
            return keyspaces.map { Need(name: $0.key, keyspaces: $0.value) }.sorted {
                $0.name < $1.name
            }
        }
        unavailable = groups.filter { !$0.isAvailable }.map(\.name)
        (neededZones, neededMembers) = (needs(\.neededZones), needs(\.neededMembers))
    }

    /// - Parameter hasZones: whether any member has one.
    package func sentences(hasZones: Bool) -> [String] {
        func sentences(_ needs: [Need], _ noun: String) -> [String] {
            if needs.isEmpty, unavailable.isEmpty {
                return ["Writes continue if any one \(noun) is lost."]
            }
            return needs.grouped(by: \.keyspaces).map {
                "Losing \(noun) \(Words.either($0.map(\.name))) would stop writes to \(Words.keyspaces($0[0].keyspaces))."
            }
        }
        let stopped = unavailable.isEmpty ? [] : ["UNAVAILABLE: \(Words.keyspaces(unavailable))."]
        return stopped + (hasZones ? sentences(neededZones, "zone") : [])
            + sentences(neededMembers, "member")
    }
}
