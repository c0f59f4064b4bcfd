import FHIRCore
import JSON
import Primitives
import RecordModel
import RecordStore

/// Decides the next command that brings the index up to date. All progress is in the store, so any node can continue.
package enum Reindexing {
    /// The size of one step.
    package static let recordsMax = 500
    static let bytesMax = 4 << 20

    /// The index that a restore builds.
    ///
    /// - Parameter parameters: the live SearchParameters.
    package static func index(
        restoring parameters: [Record], _ services: ServiceTerms, zone: LocalZone = .utc
    )
        -> ShardLoader.Index
    {
        let active = parameters.sorted { $0.modRevision < $1.modRevision }.compactMap(\.resource)
            .filter { $0["status"]?.string == "active" }
        let definition = IndexDefinition(
            Array(ParameterSpec.all(in: active) { $0 }.prefix(Parameter.customIndexedMax)),
            services, inherited: nil, zone: zone, unindexed: UnindexedParameters(definedBy: active))
        return index(of: definition)
    }

    package static func index(of definition: IndexDefinition) -> ShardLoader.Index {
        ShardLoader.Index(
            generation: definition.generation, definition: definition.encoded,
            terms: { definition.terms(of: $0) }, isTransient: { TaskQueue.isMarked($0) })
    }

    /// The records of one step of a pass, and the key at which the next begins.
    package static func records(
        of reader: RecordReader, from key: Bytes, countMax: Int = recordsMax
    ) throws -> (
        records: [Record], next: Bytes?
    ) {
        var (records, bytes, next) = ([Record](), 0, Bytes?.none)
        try reader.forEachRecord(in: KeyRange(lower: key, end: .unbounded)) { record in
            if records.count >= countMax || bytes >= bytesMax {
                next = record.key
            } else {
                records.append(record)
                bytes += record.key.count + record.value.count
            }
            return next == nil
        }
        return (records, next)
    }

    /// Indexes a record that is marked as failed, as earlier releases marked those with over 4 MiB of terms. If custom
    /// parameters prevent that, it takes them out of the index instead. nil if neither helps.
    package static func retry(_ record: Record, _ view: SearchView) throws -> (
        command: DerivedCommand, excluded: [Parameter]
    )? {
        guard let state = view.indexState, let current = view.definition else { return nil }
        let terms: DerivedTerms = current.terms(of: record)
        if terms.terms != nil {
            let entry = DerivedCommand.Entry(revision: record.modRevision, terms: terms)
            return (.step(pass: state.pass, entries: [entry], advance: nil), [])
        }
        // Every write needs the terms of a unique parameter.
        let large: [Parameter] = current.largeParameters(of: record.resource).filter {
            $0.isCustom && !$0.spec.isUnique
        }
        return try large.isEmpty
            ? nil
            : begin(view, zone: current.zone, excluding: large.map(\.spec.digest)).map {
                ($0, large)
            }
    }

    /// nil if the index is complete, or a pass has to wait for `nextVerification`.
    ///
    /// - Parameters:
    ///   - zone: with this node's version of its rules.
    ///   - restart: begin a new pass even if the definition has not changed.
    package static func nextCommand(
        _ view: SearchView, zone: LocalZone = .utc, restart: Bool = false,
        recordsMax: Int = recordsMax
    ) throws -> DerivedCommand? {
        // The rest of such an index may never arrive (docs/formats/ingestion.md, "Earlier restores").
        let restart: Bool = restart || view.indexState?.restoring?.isAbandoned == false
        if let begin = try begin(view, zone: zone, restart: restart) { return begin }
        guard let state = view.indexState, let current = view.definition else { return nil }

        var entries: [DerivedCommand.Entry] = []
        var bytes = 0
        var isFull: Bool { entries.count >= recordsMax || bytes >= bytesMax }
        func add(_ record: Record) {
            let terms = current.terms(of: record)
            bytes +=
                record.key.count + record.value.count
                + (terms.terms ?? []).reduce(0) { $0 + $1.count }
            entries.append(DerivedCommand.Entry(revision: record.modRevision, terms: terms))
        }
        // Pending records come first, but leave room for the pass.
        for key in try view.reader.unindexedKeys(
            limit: (recordsMax + 1) / 2) where !isFull
        {
            if let record = try view.reader.record(key) { add(record) }
        }
        // A pass would replace forged entries before the verification has seen them.
        guard let from = state.cursor, !isFull, state.verification?.cursor == nil
        else {
            return entries.isEmpty ? nil : .step(pass: state.pass, entries: entries, advance: nil)
        }
        var next: Bytes?
        for range in current.changes.ranges(from: from) where next == nil {
            try view.reader.forEachRecord(in: range) { record in
                if isFull { next = record.key } else { add(record) }
                return next == nil
            }
        }
        if current.visitedTypes != nil {
            entries = try entries.map { try emptied(ifStored: $0, view) }
        }
        // A scan that was given up looks like the end of the keyspace.
        try view.checkWanted()
        return .step(
            pass: state.pass, entries: entries,
            advance: DerivedCommand.Advance(from: from, to: next))
    }

    /// An entry without a revision only counts as visited.
    private static func emptied(ifStored entry: DerivedCommand.Entry, _ view: SearchView) throws
        -> DerivedCommand.Entry
    {
        let key = entry.terms.key
        guard let stored = try view.reader.derivedTerms(of: key), stored == entry.terms.terms else {
            return entry
        }
        return DerivedCommand.Entry(revision: .none, terms: DerivedTerms(key: key, terms: []))
    }

    /// nil if no new pass is needed.
    private static func begin(
        _ view: SearchView, zone: LocalZone, restart: Bool = false, excluding more: [UInt64] = []
    ) throws -> DerivedCommand? {
        try newDefinition(view, zone: zone, restart: restart, excluding: more).map {
            .begin(
                generation: $0.generation, definition: $0.encoded,
                replacing: view.indexState?.pass ?? 0)
        }
    }

    private static func newDefinition(
        _ view: SearchView, zone local: LocalZone, restart: Bool, excluding more: [UInt64]
    ) throws -> IndexDefinition? {
        var (specs, unindexed) = (
            view.definition?.specs ?? [], view.definition?.unindexed ?? UnindexedParameters()
        )
        var excluded: Set<UInt64> = view.definition?.excluded ?? []
        do {
            (specs, unindexed) = try view.wantedParameters()
            excluded = restart ? [] : excluded.union(more).intersection(specs.map(\.digest))
        } catch let error as SearchError where error.kind == .indexing {
            // The SearchParameters are too many to read before they are indexed themselves.
        }
        var zone: LocalZone = local
        guard let state = view.indexState, let current = view.definition else {
            return IndexDefinition(
                specs, view.serviceTerms, inherited: nil, zone: zone, unindexed: unindexed)
        }
        // The verification derives the entries by the definition that they were made with.
        if state.verification?.cursor != nil {
            (specs, unindexed, zone) = (current.specs, current.unindexed, current.zone)
            excluded = current.excluded
        }
        let visitsAll: Bool = restart || current.zone.name != zone.name
        guard visitsAll || excluded != current.excluded || !current.has(specs, unindexed) else {
            return nil
        }
        specs.removeAll { excluded.contains($0.digest) }
        let changes = IndexChanges(
            from: current, in: state, to: specs, unindexed, visitsAll: visitsAll)
        // Another version of the zone's rules would change the terms of every type.
        if changes.types != nil { zone = current.zone }
        return IndexDefinition(
            specs, view.serviceTerms, inherited: current.complete(in: state), zone: zone,
            changesZone: current.zone != zone || current.changesZone && state.cursor != nil,
            unindexed: unindexed, excluded: excluded, changes: changes)
    }
}

extension Record {
    fileprivate var resource: JSONObject? {
        ResourceKey(key).flatMap { Resource.parse(value, as: $0, revision: modRevision) }
    }
}

extension IndexDefinition {
    fileprivate func terms(of record: Record) -> DerivedTerms {
        let resource = record.resource
        var terms = terms(of: resource, key: record.key)
        // Searches then read it and report the damage, instead of taking it for absent.
        if resource == nil, !record.matchesChecksum { terms.terms = nil }
        return terms
    }
}
