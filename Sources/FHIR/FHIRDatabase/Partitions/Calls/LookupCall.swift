import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import ResourceLimits

struct LookupCall: PartitionCall {
    struct Reply: WireValue {
        var revision: Revision
        /// For the first lookups. The rest did not fit.
        var replies: [Lookup.Reply] = []
        /// Only if the snapshot asks for it.
        var reading: PartitionReading?
    }

    static let kind = PartitionCallKind.lookups
    private static let bytesMax = 8 << 20

    var lookups: [Lookup]
    var revision: Revision?

    /// It is `DefinitionLease`'s, which the indexer needs before a moved base opens.
    private var loadsDefinitions: Bool {
        revision != nil && !lookups.isEmpty
            && lookups.allSatisfy {
                guard case .record(let key) = $0 else { return false }
                return key == UniqueParameters.markerKey
                    || SharedDefinitions.types.contains(ResourceKey(key)?.type ?? "")
            }
    }

    func run(on partition: Partition) async throws -> Reply {
        let layout = try partition.db.partitioned.layout
        let (parsed, account) = (FHIRContext.current?.values.parsed, RequestAccount.current)
        var result: Reply = try await partition.withReader(whileClosed: loadsDefinitions) {
            reader in
            let state = try partition.snapshot.state(
                of: partition.number, at: revision, reader, waitsForLocks: true)
            // Without lookups, it asks for a revision whose late ones are all applied.
            if lookups.isEmpty, partition.snapshot.moments != nil {
                try state.reader.checkNoPreparedWrites()
            }
            var (result, bytes) = (Reply(revision: state.revision), 0)
            var view: SearchView?
            let marker: HoldMarker? = try HoldMarker(in: reader)
            for lookup in lookups where bytes < Self.bytesMax {
                var reply = try lookup.reply(from: state, layout) {
                    let made =
                        try view
                        ?? partition.caches.makeView(
                            state.reader, policy: .server(.partitionLookup), at: state.revision,
                            in: state, limits: partition.db.limits.search,
                            zone: partition.db.settings.zone, terms: partition.db.serviceTerms)
                    made.parsed = parsed
                    view = made
                    return made
                }
                reply.hasHolds = marker?.concerns(lookup, reply) == true
                result.replies.append(reply)
                bytes += reply.bytes
            }
            account?.add(work: (view?.work ?? 0) + bytes / 256)
            result.reading = state.reading
            return (result, bytes)
        }
        var walks: [String: [(index: Int, patient: String, type: String?, base: String)]] = [:]
        for case (let index, .walk(let patient, let type, let base)) in zip(
            result.replies.indices, lookups)
        {
            // Each view of a past state reads all changes since, so one serves all patients.
            walks[partition.snapshot.isHistorical ? "" : patient, default: []].append(
                (index, patient, type, base))
        }
        for asked in walks.values {
            // A record is walked without confinement, and never in the state of an earlier request.
            var snapshot: PartitionSnapshot = partition.snapshot
            if snapshot.isPast {
                snapshot = PartitionSnapshot(moments: snapshot.moments.map { _ in .init() })
            } else {
                snapshot.add(result.revision, result.reading, of: partition.number)
            }
            let own = Partition(
                db: partition.db.asServer(.partitionLookup), number: partition.number,
                records: partition.records,
                caches: partition.caches, snapshot: snapshot)
            let (found, walked): ([Set<Bytes>], PartitionSnapshot) = try await ViewRunner(own).run(
                ViewOptions(isLinearizable: false)
            ) { view in
                try asked.map {
                    try view.patientRecords(base: $0.base).keys(of: $0.type, for: $0.patient)
                }
            }
            if result.reading != nil, let reading = walked.readings[partition.number] {
                result.reading = reading
            }
            for (one, keys) in zip(asked, found) { result.replies[one.index].keys = Array(keys) }
        }
        return result
    }
}

extension LookupCall {
    func write(to wire: inout ByteWriter) { wire.put(lookups, revision) }

    init(from wire: inout ByteReader) throws {
        self.init(lookups: try wire.take(), revision: try wire.takeOptional())
    }
}

extension LookupCall.Reply {
    func write(to wire: inout ByteWriter) {
        wire.put(revision, replies)
        reading?.write(to: &wire)
    }

    init(from wire: inout ByteReader) throws {
        self.init(revision: try wire.take(), replies: try wire.take())
        if wire.remaining > 0 { reading = try PartitionReading(from: &wire) }
    }
}

extension Lookup.Reply: WireValue {
    /// Roughly, in memory.
    var bytes: Int {
        versions.reduce(256 + 96 * keys.count) { $0 + ($1.content?.value.count ?? 0) }
    }

    func write(to wire: inout ByteWriter) { wire.put(versions, keys, elsewhere, isTooLarge) }

    init(from wire: inout ByteReader) throws {
        self.init()
        (versions, keys, elsewhere, isTooLarge) = try (
            wire.take(), wire.take(), wire.take(), wire.take()
        )
    }
}

extension Lookup: WireValue {
    func write(to wire: inout ByteWriter) {
        switch self {
        case .record(let key): wire.put(1, key)
        case .version(let key, let before): wire.put(2, key, before)
        case .markers(let name): wire.put(3, name)
        case .candidates(let type, let clauses, let limit): wire.put(4, type, clauses, limit)
        case .linking(let key, let types, let limit): wire.put(5, key, types, limit)
        case .referrers(let key, let limit): wire.put(6, key, limit)
        case .patients(let identifier): wire.put(7, identifier)
        case .labelled(let type, let code): wire.put(8, type, code)
        case .walk(let patient, let type, let base): wire.put(9, patient, type, base)
        case .recordAndBundle(let key): wire.put(10, key)
        case .holds(let key): wire.put(11, key)
        case .promised(let key, let number): wire.put(12, key, number)
        case .serverRecords(let prefix, let limit): wire.put(20, prefix, limit)
        }
    }

    init(from wire: inout ByteReader) throws {
        switch try Int(from: &wire) {
        case 1: self = try .record(wire.take())
        case 2: self = try .version(wire.take(), before: wire.takeOptional())
        case 3: self = try .markers(name: wire.take())
        case 4: self = try .candidates(type: wire.take(), clauses: wire.take(), limit: wire.take())
        case 5: self = try .linking(wire.take(), types: wire.take(), limit: wire.take())
        case 6: self = try .referrers(wire.take(), limit: wire.take())
        case 7: self = try .patients(identifier: wire.take())
        case 8: self = try .labelled(type: wire.take(), code: wire.take())
        case 9: self = try .walk(patient: wire.take(), type: wire.takeOptional(), base: wire.take())
        case 10: self = try .recordAndBundle(wire.take())
        case 11: self = try .holds(wire.take())
        case 12: self = try .promised(wire.take(), wire.take())
        case 20: self = try .serverRecords(prefix: wire.takeOptional(), limit: wire.take())
        default: throw wire.invalid
        }
    }
}
