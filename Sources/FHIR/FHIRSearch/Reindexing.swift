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
        if let new = try newDefinition(view, zone: zone, restart: restart) {
            return .begin(
                generation: new.generation, definition: new.encoded,
                replacing: view.indexState?.pass ?? 0)
        }
        guard let state = view.indexState, let current = view.definition else { return nil }

        var entries: [DerivedCommand.Entry] = []
        var bytes = 0
        var isFull: Bool { entries.count >= recordsMax || bytes >= bytesMax }
        func add(_ record: Record) throws {
            let terms = try keepingEntry(ifDamaged: current.terms(of: record), view)
            bytes +=
                record.key.count + record.value.count
                + (terms.terms ?? []).reduce(0) { $0 + $1.count }
            entries.append(DerivedCommand.Entry(revision: record.modRevision, terms: terms))
        }
        // Pending records come first, but leave room for the pass.
        for key in try view.reader.unindexedKeys(
            limit: (recordsMax + 1) / 2) where !isFull
        {
            if let record = try view.reader.record(key) { try add(record) }
        }
        // A pass would replace forged entries before the verification has seen them.
        guard let from = state.cursor, !isFull, state.verification?.cursor == nil
        else {
            return entries.isEmpty ? nil : .step(pass: state.pass, entries: entries, advance: nil)
        }
        var next: Bytes?
        for range in current.changes.ranges(from: from) where next == nil {
            var failure: (any Error)?
            try view.reader.forEachRecord(in: range) { record in
                do { if isFull { next = record.key } else { try add(record) } } catch {
                    failure = error
                }
                return next == nil && failure == nil
            }
            if let failure { throw failure }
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

    /// The writer of a damaged record may have derived its entry before the damage, so those terms stay.
    static func keepingEntry(ifDamaged derived: DerivedTerms, _ view: SearchView) throws
        -> DerivedTerms
    {
        guard let terms = derived.terms, terms.first == Term.damaged,
            let stored = try view.reader.derivedTerms(of: derived.key)
        else { return derived }
        let isWriters: Bool = !stored.isEmpty && !stored.contains(Term.salvaged)
        let both: [Bytes] = Set(terms + stored).subtracting(isWriters ? [Term.salvaged] : [])
            .sorted { $0.lexicographicallyPrecedes($1) }
        let fits: Bool = both.reduce(0) { $0 + $1.count + 2 } <= IndexDefinition.termBytesMax
        return fits ? DerivedTerms(key: derived.key, terms: both) : derived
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
    private static func newDefinition(
        _ view: SearchView, zone local: LocalZone, restart: Bool
    ) throws -> IndexDefinition? {
        var (specs, unindexed) = (
            view.definition?.specs ?? [], view.definition?.unindexed ?? UnindexedParameters()
        )
        do {
            (specs, unindexed) = try view.wantedParameters()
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
        }
        let visitsAll: Bool = restart || current.zone.name != zone.name
        guard visitsAll || !current.has(specs, unindexed) else { return nil }
        let changes = IndexChanges(
            from: current, in: state, to: specs, unindexed, visitsAll: visitsAll)
        // Another version of the zone's rules would change the terms of every type.
        if changes.types != nil { zone = current.zone }
        return IndexDefinition(
            specs, view.serviceTerms, inherited: current.complete(in: state), zone: zone,
            changesZone: current.zone != zone || current.changesZone && state.cursor != nil,
            unindexed: unindexed, changes: changes)
    }
}

extension Record {
    fileprivate var resource: JSONObject? {
        ResourceKey(key).flatMap { Resource.parse(value, as: $0, revision: modRevision) }
    }

    var readableResource: JSONObject? {
        if let resource { return resource }
        guard !matchesChecksum, let name = ResourceKey(key) else { return nil }
        var tree: JSONObject = DamagedText.members(of: value)
        (tree["resourceType"], tree["id"]) = (.string(name.type), .string(name.id))
        return tree
    }
}

extension IndexDefinition {
    /// A damaged resource gets the terms of its readable members, so that the searches which it may match report the damage.
    func terms(of record: Record) -> DerivedTerms {
        var derived: DerivedTerms = terms(of: record.readableResource, key: record.key)
        if !record.matchesChecksum, ResourceKey(record.key) != nil {
            derived.terms?.insert(contentsOf: [Term.damaged, Term.salvaged], at: 0)
        }
        return derived
    }

    func outline(of record: Record) -> TermOutline {
        var builder = TermOutline.Builder()
        _ = terms(of: record.readableResource, key: record.key, references: nil) {
            for term in $0 { builder.add(term) }
        }
        return builder.outline
    }
}
