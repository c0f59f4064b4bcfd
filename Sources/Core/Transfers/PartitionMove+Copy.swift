import Primitives
import RecordModel

/// The first copy, in key order. An expunge can change a key's placement between two runs, so each round asks the
/// partitions which of its versions they have.
extension PartitionMove {
    /// The longest chain of keys that are each placed beside the next.
    private static let linksMax = 8

    mutating func copyVersions() throws {
        while let lower = targets.copy.nextKey {
            var next = targets.copy
            let keys = try readRound(&next)
            let interval = KeyInterval(lower: lower, upper: next.nextKey.map { $0 + [0] })
            let batches = try distribute(keys, held: held(in: interval), unfinished: next.nextKey)
            for index in batches.indices {
                try targets.send(batches[index], to: index, changes: nil)
            }
            targets.copy = next
            try targets.save()
            try report(.copied(versions: targets.versions))
        }
        let point = Transfer.point(of: try source.read(.status), at: targets.copy)
        for index in targets.all.indices where targets.all[index].state.phase == .loading {
            try targets.apply([], reaching: point, to: index)
        }
    }

    /// - Returns: the versions, by key. The last key may have more.
    private func readRound(_ leg: inout TransferCursor.Leg) throws -> [[RecordVersion]] {
        var (keys, pages): ([[RecordVersion]], Int) = ([], 0)
        while let lower = leg.nextKey,
            pages < targets.pagesPerRound
                || leg.nextAfter != nil && MovedKey(lower) == .deliveryPosition
        {
            let page = try source.read(
                .versions(
                    KeyInterval(lower: lower, upper: nil), after: leg.nextAfter,
                    through: leg.revision, floor: leg.floor, .rows))
            for version in try VersionRow.decodeAll(page.content) {
                if keys.last?.first?.key != version.key {
                    keys.append([version])
                } else if MovedKey(version.key) == .deliveryPosition {
                    keys[keys.count - 1] = [version]
                } else {
                    keys[keys.count - 1].append(version)
                }
            }
            (leg.nextKey, leg.nextAfter, pages) = (page.nextKey, page.nextAfter, pages + 1)
        }
        return keys.filter { MovedKey($0[0].key) != .deliveryPosition || $0[0].kind != .deletion }
    }

    /// For each key, its last version in each partition that has one.
    private func held(in keys: KeyInterval) throws -> [Bytes: [Int: VersionPosition]] {
        // The last version of the previous round shows where a key with many versions continues.
        let after = targets.copy.nextAfter.map {
            VersionPosition(revision: Revision($0.revision.rawValue - 1), subRevision: 0)
        }
        var held: [Bytes: [Int: VersionPosition]] = [:]
        for (index, target) in targets.all.enumerated() {
            try target.party.forEachVersion(in: keys, after: after, targets.copy) {
                held[$0.key, default: [:]][index] = $0.sourcePosition
            }
        }
        return held
    }

    private func distribute(
        _ keys: [[RecordVersion]], held: [Bytes: [Int: VersionPosition]], unfinished: Bytes?
    ) throws -> [[RecordVersion]] {
        var batches: [[RecordVersion]] = targets.all.map { _ in [] }
        // An earlier run may have completed some.
        let loading = targets.all.indices.filter { targets.all[$0].state.phase == .loading }
        for versions in keys where MovedKey(versions[0].key) != .export {
            let key = versions[0].key
            var chosen = loading
            if MovedKey(key) == .placed, let holder = held[key]?.keys.min() {
                chosen = [holder]
            } else if MovedKey(key) == .placed {
                let content =
                    try key == unfinished ? lastContent(of: key) : versions.compactMap(\.put).last
                let wanted = try partition(of: key, content)
                chosen = loading.contains(wanted) ? [wanted] : Array(loading.prefix(1))
            }
            for index in chosen {
                let last = held[key]?[index] ?? VersionPosition(revision: .none, subRevision: 0)
                batches[index] += versions.filter { $0.sourcePosition > last }
            }
        }
        return batches
    }

    private func partition(of key: Bytes, _ content: Record?) throws -> Int {
        var (placed, chain) = (place(key, content), [key])
        while let other = placed.beside, chain.count <= Self.linksMax, !chain.contains(other) {
            guard let found = try lastContent(of: other) else { break }
            placed = place(other, found)
            chain.append(other)
        }
        return placed.partition - 1
    }

    private func lastContent(of key: Bytes) throws -> Record? {
        var content: Record?
        try source.forEachVersion(in: KeyInterval(.key(key)), targets.copy) {
            content = $0.put ?? content
        }
        return content
    }
}

extension RecordVersion {
    var put: Record? { if case .put(let record) = kind { record } else { nil } }

    /// A target with one source keeps it.
    fileprivate var sourcePosition: VersionPosition {
        VersionPosition(revision: modRevision, subRevision: subRevision)
    }
}
