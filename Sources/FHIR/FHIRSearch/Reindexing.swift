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

    /// The index that an offline restore builds, at the latest cluster level.
    ///
    /// - Parameter parameters: the live SearchParameters.
    package static func index(restoring parameters: [Record]) -> ShardLoader.Index {
        let active = parameters.sorted { $0.modRevision < $1.modRevision }.compactMap(\.resource)
            .filter { $0["status"]?.string == "active" }
        let definition = IndexDefinition(
            Array(ParameterSpec.all(in: active) { $0 }.prefix(Parameter.customIndexedMax)),
            version: IndexDefinition.extractorVersion(at: .latest), inherited: nil,
            inheritsWords: false)
        return ShardLoader.Index(generation: definition.generation, definition: definition.encoded)
        { definition.terms(of: $0) }
    }

    /// The records of one step of a pass, and the key at which the next begins.
    package static func records(of reader: RecordReader, from key: Bytes) throws -> (
        records: [Record], next: Bytes?
    ) {
        var (records, bytes, next) = ([Record](), 0, Bytes?.none)
        try reader.forEachRecord(in: KeyRange(lower: key, end: .unbounded)) { record in
            if records.count >= recordsMax || bytes >= bytesMax {
                next = record.key
            } else {
                records.append(record)
                bytes += record.key.count + record.value.count
            }
            return next == nil
        }
        return (records, next)
    }

    /// Indexes these records, in several steps if their terms are large.
    package static func steps(
        of pass: UInt64, _ definition: IndexDefinition, over records: [Record],
        _ advance: DerivedCommand.Advance
    ) -> [DerivedCommand] {
        var (steps, entries, bytes, from) = (
            [DerivedCommand](), [DerivedCommand.Entry](), 0, advance.from
        )
        for record in records {
            if bytes >= bytesMax {
                steps.append(
                    .step(pass: pass, entries: entries, advance: .init(from: from, to: record.key)))
                (entries, bytes, from) = ([], 0, record.key)
            }
            let terms = definition.terms(of: record)
            bytes += (terms.terms ?? []).reduce(record.key.count) { $0 + $1.count }
            entries.append(DerivedCommand.Entry(revision: record.modRevision, terms: terms))
        }
        return steps + [
            .step(pass: pass, entries: entries, advance: .init(from: from, to: advance.to))
        ]
    }

    /// nil if the index is complete.
    ///
    /// - Parameters:
    ///   - level: decides the extractor version of a new pass.
    ///   - zone: with this node's version of its rules. Below level 3, the index stays in UTC.
    ///   - restart: begin a new pass even if the definition has not changed.
    package static func nextCommand(
        _ view: SearchView, level: ClusterLevel, zone: LocalZone = .utc, restart: Bool = false,
        recordsMax: Int = recordsMax
    ) throws -> DerivedCommand? {
        let (state, current) = (view.indexState, view.definition)
        let complete = state.flatMap { current?.complete(in: $0) }
        let specs: [ParameterSpec]
        do {
            specs = Array(try view.customSpecs(code: nil).prefix(Parameter.customIndexedMax))
        } catch let error as SearchError where error.kind == .indexing {
            specs = current?.specs ?? []
        }
        // A new leader may not have learned yet of the level at which the current pass began.
        let version = max(IndexDefinition.extractorVersion(at: level), current?.version ?? 0)
        let zone = version >= 3 ? zone : .utc
        guard let state, let current, specs.map(\.digest) == current.specs.map(\.digest),
            !current.isOutdated(at: level), current.zone.name == zone.name, !restart
        else {
            let changesZone =
                current.map { $0.zone != zone || $0.changesZone && state?.cursor != nil } ?? false
            let wanted = IndexDefinition(
                specs, version: version, inherited: complete, inheritsWords: view.hasWordTerms,
                zone: zone, changesZone: changesZone)
            return .begin(
                generation: wanted.generation, definition: wanted.encoded,
                replacing: state?.pass ?? 0)
        }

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
            prefix: [], oversized: false, limit: (recordsMax + 1) / 2) where !isFull
        {
            if let record = try view.reader.record(key) { add(record) }
        }
        guard let from = state.cursor, !isFull else {
            return entries.isEmpty ? nil : .step(pass: state.pass, entries: entries, advance: nil)
        }
        var next: Bytes?
        try view.reader.forEachRecord(in: KeyRange(lower: from, end: .unbounded)) { record in
            if isFull { next = record.key } else { add(record) }
            return next == nil
        }
        // A scan that was given up looks like the end of the keyspace.
        try view.checkWanted()
        return .step(
            pass: state.pass, entries: entries,
            advance: DerivedCommand.Advance(from: from, to: next))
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
