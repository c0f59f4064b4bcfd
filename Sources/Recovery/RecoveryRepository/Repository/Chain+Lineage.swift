import BackupRepository
import Primitives
import Cryptography

extension Chain.Part {
    /// For a shard, its keyspace's name.
    package var keyspaceName: String { String(name.prefix { $0 != "." }) }

    package var isShard: Bool { name.utf8.contains(UInt8(ascii: ".")) }
}

extension [Chain.Part] {
    /// Orders the sets of shards that a keyspace has had, because a split or merge adds higher numbers. 0 without shards.
    package var generation: Int { map { Chain.shardNumber(of: $0.name) }.max() ?? 0 }
}

extension Chain.Entry {
    package func parts(of family: String) -> [Chain.Part] { parts.filter { $0.family == family } }

    /// Names the keyspaces whose archive is behind; nil if none is.
    package var lag: String? {
        guard complete < covered else { return nil }
        let times = Dictionary(
            parts.filter { $0.covered < covered }.map { ($0.keyspaceName, $0.covered) },
            uniquingKeysWith: min)
        return times.sorted { $0.key < $1.key }.prefix(10)
            .map { "keyspace \($0) is archived only through \($1)" }.joined(separator: ", ")
            + "; the other keyspaces through \(covered)"
    }
}

extension Chain {
    /// - Parameter text: a shard's name or identity. Other groups have number 0.
    package static func shardNumber(of text: String) -> Int {
        Int(text.drop { $0 != "." }.dropFirst().prefix { $0 != "#" }) ?? 0
    }

    /// The revisions that a recovery point and the segments after it have reached.
    struct Reach {
        private let point: Entry
        /// By `Part.identity`. Deleted keyspaces stay, and replaced shards do not.
        private(set) var revisions: [String: Int64] = [:]
        /// By `Part.family`.
        private var shards: [String: [Part]]

        init(_ point: Entry) {
            self.point = point
            shards = Dictionary(grouping: point.parts.filter(\.isShard), by: \.family)
            for part in point.parts { revisions[part.identity] = part.revisions.upperBound }
        }

        /// - Returns: false if changes are missing before the segment. Nothing is changed then.
        mutating func advance(over segment: Entry) -> Bool {
            var next = self
            let groups = Dictionary(grouping: segment.parts.filter(\.isShard), by: \.family)
            guard segment.parts.allSatisfy({ $0.isShard || next.follow($0, in: segment) }),
                groups.allSatisfy({ next.follow($1, of: $0, in: segment) })
            else { return false }
            self = next
            return true
        }

        private mutating func follow(_ part: Part, in segment: Entry) -> Bool {
            // A hole before the cut, in a keyspace that the point lacks, is in one that has been deleted.
            if segment.covered <= point.covered, point.part(part.identity) == nil,
                part.revisions.lowerBound > revisions[part.identity] ?? .max
            {
                revisions[part.identity] = nil
            }
            // A keyspace that is created after the point starts empty. One that was deleted before the point is still
            // in the segments from that time.
            guard
                revisions[part.identity] != nil || part.revisions.lowerBound <= 1
                    || segment.sequence > point.sequence
            else { return true }
            return extend(part)
        }

        private mutating func extend(_ part: Part) -> Bool {
            let reached = revisions[part.identity] ?? 1
            revisions[part.identity] = max(reached, part.revisions.upperBound)
            return part.revisions.lowerBound <= reached
        }

        private mutating func follow(_ parts: [Part], of family: String, in segment: Entry) -> Bool
        {
            guard let known = shards[family] else {
                guard parts.allSatisfy({ $0.ancestors == [] }) else {
                    return segment.covered <= point.covered
                }
                shards[family] = parts
                return parts.allSatisfy { extend($0) }
            }
            guard parts.generation > known.generation else {
                // The point may have been cut after a split or merge that the archive has not seen yet.
                return parts.allSatisfy { revisions[$0.identity] == nil || extend($0) }
            }
            for part in parts where revisions[part.identity] == nil {
                // An ancestor that is unknown here was replaced before the point was cut.
                guard let ancestors = part.ancestors, !ancestors.isEmpty,
                    ancestors.allSatisfy({ ancestor in
                        revisions[ancestor.identity].map { ancestor.revision <= $0 }
                            ?? (Chain.shardNumber(of: ancestor.identity) < known.generation)
                    })
                else { return false }
                revisions[part.identity] = part.revisions.lowerBound
            }
            for old in known where !parts.contains(where: { $0.identity == old.identity }) {
                revisions[old.identity] = nil
            }
            shards[family] = parts
            return parts.allSatisfy { extend($0) }
        }
    }
}

extension Chain {
    /// With the manifests that were stored after a break-in, up to a fork. They may show the attack.
    package func withUntrusted(workspace: Workspace) async throws -> Chain {
        guard trust.trustedBefore != nil || !trust.keys.distrusted.isEmpty else { return self }
        return try await Chain(
            reading: store, trust: Trust(signers: trust.signers), workspace: workspace,
            ranges: ranges
        ).beforeFork()
    }
}
