import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// `KeyProbe`s in one partition.
struct ProbeCall: PartitionCall {
    static let kind = PartitionCallKind.probes

    var probes: [KeyProbe] = []
    var attacks: [ReplayOptions.Attack]

    func run(on partition: Partition) async throws -> [KeyProbe.State] {
        try await partition.withReader { reader in
            let states: [KeyProbe.State] = try probes.map { probe in
                var state = try probe.state(in: reader, attacks)
                state.partition = partition.number
                if !state.hasVersions, !partition.isWholeBase {
                    state.elsewhere = try Lookup.holders(of: probe.key, reader, partition.db.layout)
                }
                return state
            }
            return (states, 0)
        }
    }

    /// Asks each key's home, and then the partitions that its claim names.
    func states(in db: Database) async throws -> [KeyProbe.State] {
        var states: [Bytes: KeyProbe.State] = [:]
        func ask(_ partitions: (Bytes) -> [Int]) async throws {
            var calls: [Int: ProbeCall] = [:]
            for probe in probes {
                for number in partitions(probe.key) {
                    calls[number, default: ProbeCall(attacks: attacks)].probes.append(probe)
                }
            }
            for (number, replies) in try await db.call(calls) {
                for (probe, state) in zip(calls[number]?.probes ?? [], replies)
                where state.hasVersions || states[probe.key] == nil {
                    states[probe.key] = state
                }
            }
        }
        try await ask { [db.layout.directory(of: $0).partition] }
        try await ask { [states] in states[$0]?.elsewhere ?? [] }
        return probes.map { states[$0.key] ?? KeyProbe.State() }
    }
}

extension ProbeCall {
    func write(to wire: inout ByteWriter) { wire.put(probes, attacks) }

    init(from wire: inout ByteReader) throws {
        self.init(probes: try wire.take(), attacks: try wire.take())
    }
}

extension KeyProbe: WireValue {
    func write(to wire: inout ByteWriter) {
        wire.put(key, origins, replaced, isRevert, ignoresTerms)
    }

    init(from wire: inout ByteReader) throws {
        try self.init(
            key: wire.take(), origins: wire.take(), replaced: wire.take(), isRevert: wire.take(),
            ignoresTerms: wire.take())
        guard !origins.isEmpty else { throw wire.invalid }
    }
}

extension KeyProbe.State: WireValue {
    func write(to wire: inout ByteWriter) {
        wire.put(revision, hasVersions, match, present, replayed, hasLaterReplay)
        wire.put(hasLaterWrite, isErased, isCompacted, elsewhere, partition, historyFloor)
    }

    init(from wire: inout ByteReader) throws {
        try self.init(
            revision: wire.take(), hasVersions: wire.take(), match: wire.take(),
            present: wire.take(), replayed: wire.take(), hasLaterReplay: wire.take(),
            hasLaterWrite: wire.take(), isErased: wire.take(), isCompacted: wire.take(),
            elsewhere: wire.take(), partition: wire.take(), historyFloor: wire.take())
    }
}

extension ReplayOptions.Attack: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(author, from, to) }

    init(from wire: inout ByteReader) throws {
        try self.init(author: wire.take(), from: wire.take(), to: wire.take())
    }
}

extension Authorship.Origin: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(revision, time) }

    init(from wire: inout ByteReader) throws {
        try self.init(revision: wire.take(), time: wire.take())
    }
}

extension UTCTime: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(Int(microseconds)) }

    init(from wire: inout ByteReader) throws {
        self.init(microseconds: UInt64(clamping: try Int(from: &wire)))
    }
}

/// `KeyProbe`s in one shard of a key-value keyspace (docs/formats/peer-protocol.md).
package struct ShardProbe: Sendable {
    package var probes: [KeyProbe] = []
    package var attacks: [ReplayOptions.Attack] = []
    /// The shard first records that the transactions up to this time are about to be replayed.
    package var begins: UTCTime?

    package init() {}

    package init(decoding bytes: Bytes) throws {
        var wire = ByteReader(bytes)
        (probes, attacks) = try (wire.take(), wire.take())
        begins = try wire.takeOptional()
        try wire.expectEnd()
    }

    package var encoded: Bytes { probes.wireBytes + attacks.wireBytes + begins.wireBytes }

    package static func encode(_ states: [KeyProbe.State], forgottenThrough: UTCTime?) -> Bytes {
        states.wireBytes + forgottenThrough.wireBytes
    }

    package func decode(response: Bytes) throws -> (
        states: [KeyProbe.State], forgottenThrough: UTCTime?
    ) {
        var wire = ByteReader(response)
        let states: [KeyProbe.State] = try wire.take()
        guard states.count == probes.count else { throw wire.invalid }
        return (states, try wire.takeOptional())
    }
}
