import FHIRCore
import Primitives
import RecordModel
import RecordStore

/// The reads that may reach into other partitions. In a plain base they use the view's reader alone.
extension SearchView {
    // MARK: Keys

    /// The live record. Disregards the confinement, as the next two do.
    package func record(_ key: Bytes) throws -> Record? {
        try positionedRecord(key, at: nil)?.record
    }

    /// The key's newest version, or its newest before a revision. It may be a deletion.
    package func lastVersion(of key: Bytes, before: Revision? = nil) throws -> RecordVersion? {
        if let own = try presentReader?.lastVersion(of: key, before: before) { return own }
        return try locate(key, .version(key, before: before))?.version
    }

    /// The partition that has the key or is bound to get it, with the newest version. nil for an unused key.
    package func location(of key: Bytes) throws -> (partition: Int, version: RecordVersion?)? {
        try locate(key, .version(key, before: nil))
    }

    /// Whether the history no longer has a revision. That is unknown if the revision may be of another partition.
    package func isKnownToBeCompacted(_ revision: Revision) throws -> Bool {
        try traits.hasOrderedRevisions && revision < reader.historyFloor
    }

    /// Whether the view's own partition has all its claims and markers. A plain base needs none.
    package func hasCompleteDirectory() throws -> Bool {
        try traits.isAllLocal || PartitionLayout.hasCompleteDirectory(reader)
    }

    /// Asks for all the keys in one run, where the caller stops at the first that is missing.
    package func prefetch(_ keys: @autoclosure () -> [Bytes], withLastVersions: Bool = false) throws
    {
        guard !traits.isAllLocal else { return }
        for key in Set(keys()) {
            _ = try record(key)
            if withLastVersions { _ = try lastVersion(of: key) }
        }
    }

    /// - Parameter past: an earlier revision of the view's own partition.
    func positionedRecord(_ key: Bytes, at past: Revision?, isCandidate: Bool = false) throws -> (
        record: Record, position: VersionPosition
    )? {
        let own: PositionedRecord?
        if let state, past ?? revision == revision {
            own =
                try isCandidate
                ? state.reader.latest.positionedRecord(key, at: cut.revision(of: key))
                : state.record(key)
        } else {
            own = try ownReader?.positionedRecord(key, at: past ?? revision)
        }
        if let own {
            return (own.record, own.position)
        }
        guard past == nil, let (partition, found) = try locate(key, .record(key)), let found else {
            return nil
        }
        return found.content.map { ($0, found.position(from: partition)) }
    }

    /// The resource as one revision wrote it; nil if that is missing or hidden.
    package func resource(_ key: Bytes, version: Revision) throws -> Resource? {
        guard version > .none, version.rawValue < .max else { return nil }
        let unanswered: Int = partitions?.unanswered ?? 0
        if let found = try resource(key, modRevision: version) { return found }
        guard let (partition, promised) = try promisedVersion(of: key, version, after: unanswered)
        else { return nil }
        return try resource(promised, from: partition).flatMap { try screened($0) }
    }

    private func resource(_ key: Bytes, modRevision version: Revision) throws -> Resource? {
        if let replayed = try ownReader?.replayedVersion(of: key, at: version) {
            guard let record = replayed.content, try shows(replayed) else { return nil }
            return try parse(record, at: replayed.position).flatMap { try screened($0) }
        }
        let isLate = cut.late[key] != nil
        if let ownReader, !isLate, version <= revision, !ownReader.hasSkipped(version),
            let found = try resource(key, at: max(version, ownReader.historyFloor))
        {
            return found.record.modRevision == version ? found : nil
        }
        guard let (partition, found) = try locate(key, .version(key, before: version.next)),
            let found,
            isLate || partition != partitions?.own, found.modRevision == version, try shows(found)
        else { return nil }
        return try resource(found, from: partition).flatMap { try screened($0) }
    }

    private func locate(_ key: Bytes, _ lookup: Lookup) throws -> (
        partition: Int, version: RecordVersion?
    )? {
        guard let directory = partitions?.layout.directory(of: key),
            let first = try ask(directory.partition, lookup)
        else { return nil }
        if !first.versions.isEmpty || directory.isFixed {
            return (directory.partition, first.versions.first)
        }
        let holders = first.elsewhere[""] ?? []
        if holders.isEmpty { partitions?.directoryReads?.insert(PartitionLayout.claimKey(key)) }
        for partition in holders {
            if let found = try ask(partition, lookup)?.versions.first { return (partition, found) }
        }
        return holders.count == 1 ? (holders[0], nil) : nil
    }

    // MARK: Searches

    /// The partitions that may have resources with one of the names.
    ///
    /// - Parameters:
    ///   - names: nil for any resources.
    ///   - types: none stands for all.
    func holders(named names: Set<String>?, of types: [String]) throws -> Set<Int> {
        guard let layout = partitions?.layout else { return [] }
        if types.count == 1, PartitionLayout.isInFirst(types[0]) { return [PartitionLayout.first] }
        guard let names else { return Set(layout.all) }
        var found = Set(names.map(layout.home(of:)))
        for name in names where found.count < layout.count {
            partitions?.directoryReads?.insert(
                PartitionLayout.markerPrefix(name) + (types.count == 1 ? "\(types[0])/" : "").utf8)
            for (type, others) in try ask(layout.home(of: name), .markers(name: name))?.elsewhere
                ?? [:]
            where types.isEmpty || type.isEmpty || types.contains(type) {
                found.formUnion(others)
            }
        }
        return found
    }

    /// The partitions that may have matches.
    func holders(of selection: Selection) throws -> Set<Int> {
        guard let partitions else { return [] }
        let names: Set<String>? = selection.criteria.compactMap {
            $0.routingNames(on: selection.type)
        }.min { $0.count < $1.count }
        guard names == nil, let keys = selection.keys else {
            return try holders(named: names, of: [selection.type])
        }
        return Set(
            try keys.compactMap { key -> Int? in
                let directory = partitions.layout.directory(of: key)
                return directory.isFixed ? directory.partition : try location(of: key)?.partition
            })
    }

    /// The resources of the other partitions that may match.
    ///
    /// - Returns: nil if they are more than about `limit`, unless a sample will do.
    func foreignCandidates(_ selection: Selection, limit: Int, orSample: Bool = false) throws
        -> [Hit]?
    {
        let holders = try holders(of: selection)
        guard !holders.isEmpty else { return [] }
        // Sorted, because each run must make the same lookup.
        let clauses: [[TermRange]] = selection.criteria.compactMap(\.filters).map { filters in
            Set(filters.map(\.range)).sorted {
                [$0.lower, $0.upper].lexicographicallyPrecedes([$1.lower, $1.upper]) {
                    $0.lexicographicallyPrecedes($1)
                }
            }
        }
        let share: Int = min(limit, max(32, 4 * limit / max(1, holders.count)))
        return try foreignResources(
            .candidates(type: selection.type, clauses: clauses, limit: share), in: holders,
            orSample: orSample)?.map {
                Hit($0, in: self)
            }
    }

    /// Looks in the view's own partition, then at a sample of each other, and only then at all their candidates.
    func hasMatch(_ type: String, _ criteria: [Criterion]) throws -> Bool {
        if try !find(type, criteria + [.inOwnPartition], limit: 1, workMax: .max).hits.isEmpty {
            return true
        }
        guard let partitions, var selection = try selection(type, criteria) else { return false }
        var isFound = false
        selection.readsIndex = false
        let (unanswered, sampled): (Int, Int) = (partitions.unanswered, partitions.sampled)
        let sample = try foreignCandidates(selection, limit: Lookup.sampleCount, orSample: true)
        let hasMore: Bool = partitions.unanswered == unanswered && partitions.sampled > sampled
        for foreign in hasMore ? [sample, nil] : [sample] where !isFound {
            selection.foreign = foreign
            _ = try visit(selection, workMax: .max) { _ in
                isFound = true
                return false
            }
        }
        return isFound
    }

    /// The partitions that may have links to the key.
    func holders(linkingTo key: Bytes) throws -> Set<Int> {
        guard let target = ResourceKey(key) else { return [] }
        return try holders(
            named: RoutingNames.linkedTypes.contains(target.type) ? [target.id] : nil, of: [])
    }

    /// Asks the partitions other than the view's own. nil if one has too many.
    func foreignResources(_ lookup: Lookup, in holders: Set<Int>, orSample: Bool = false) throws
        -> [Resource]?
    {
        var found: [Resource] = []
        for partition in holders.sorted() where partition != partitions?.own {
            guard let reply = try ask(partition, lookup) else { continue }
            guard orSample || !reply.isTooLarge else { return nil }
            found += try reply.versions.compactMap { try resource($0, from: partition) }
        }
        return found
    }

    package static let tooManyForeign = SearchError.tooCostly(
        "it needs too many resources from other partitions")

    private func resource(_ version: RecordVersion, from partition: Int) throws -> Resource? {
        guard let record = version.content else { return nil }
        try charge(SearchLimits.resourceWork + record.value.count / 256)
        plan.resources += 1
        return try parse(record, at: version.position(from: partition))
    }

    /// nil until the reply has been fetched.
    func ask(_ partition: Int, _ lookup: Lookup) throws -> Lookup.Reply? {
        guard let partitions else { return nil }
        try charge(SearchLimits.resourceWork)
        if partition == partitions.own, let state {
            return try lookup.reply(from: state, partitions.layout) {
                preconditionFailure("a view searches its own partition without lookups")
            }
        }
        return try partitions.reply(
            to: .init(partition: partition, lookup: lookup, isNewest: readsNewest))
    }
}

extension Criterion {
    /// Keeps a search within the view's own partition. Its chains still reach the others.
    package static var inOwnPartition: Criterion {
        Criterion(matches: { _ in true }, isPartitionBound: true)
    }

    func routingNames(on type: String) -> Set<String>? {
        names ?? filters.flatMap { RoutingNames.implied(by: $0, on: type) }
    }
}
