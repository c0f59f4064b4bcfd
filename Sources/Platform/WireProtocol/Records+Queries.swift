import struct Foundation.Data
import Primitives
import RecordModel

/// What `spine.v1.Records/Query` asks, checked: each refusal says what to send instead.
extension RecordQuery {
    /// - Parameter scope: what continuations belong to beside their query, such as the keyspace.
    package init(_ wire: Spine_V1_QueryRequest, scope: Bytes) throws(EtcdError) {
        guard 1...RecordLimits.clausesMax ~= wire.clauses.count else {
            throw .malformed(
                "a query has 1 to \(RecordLimits.clausesMax) clauses, not \(wire.clauses.count)")
        }
        var clauses: [Clause] = []
        for (place, clause) in wire.clauses.enumerated() {
            guard 1...RecordLimits.alternativesMax ~= clause.anyOf.count else {
                throw .malformed(
                    "clause \(place) has \(clause.anyOf.count) alternatives; it takes 1 to "
                        + "\(RecordLimits.alternativesMax)")
            }
            var alternatives: [TermMatch] = []
            for match in clause.anyOf { alternatives.append(try TermMatch(match, place)) }
            clauses.append(Clause(anyOf: alternatives))
        }
        self.init(
            clauses: clauses, limit: try PageSize(wire.limit, wire.bytesMax).count,
            revision: try Revision(asked: wire.revision), parts: try RecordParts(wire.parts))
        guard !wire.continuation.isEmpty else { return }
        guard
            let page = QueryContinuation(
                token: Bytes(wire.continuation), clauses, scope: scope),
            revision == nil || revision == page.revision
        else {
            throw .malformed(
                "the continuation is not of this query: send what the page before gave, unchanged, "
                    + "with the same clauses, revision and keyspace, or begin without one")
        }
        revision = page.revision
        after = page.after
    }
}

extension TermMatch {
    fileprivate init(_ wire: Spine_V1_TermMatch, _ clause: Int) throws(EtcdError) {
        let values: Values
        var texts = [wire.name]
        switch wire.values {
        case .exact(let value):
            texts.append(value)
            values = .exact(Bytes(value))
        case .prefix(let prefix):
            texts.append(prefix)
            values = .prefix(Bytes(prefix))
        case .range(let range):
            texts += [range.from, range.to]
            values = .range(from: Bytes(range.from), to: range.hasTo ? Bytes(range.to) : nil)
        // One that is not known here would otherwise match anything, or nothing.
        case nil:
            throw .malformed(
                "clause \(clause) has a match without values, or one newer than this node")
        }
        guard !wire.name.isEmpty, texts.allSatisfy({ $0.count <= RecordLimits.termBytesMax }) else {
            throw .malformed(
                "clause \(clause): a term's name has 1 to \(RecordLimits.termBytesMax) bytes, its "
                    + "value up to as many")
        }
        self.init(name: Bytes(wire.name), values: values)
    }
}

extension RecordParts {
    package init(_ wire: Spine_V1_RecordParts) throws(EtcdError) {
        switch wire {
        case .unspecified, .everything: self = .everything
        case .keys: self = .keys
        case .terms: self = .terms
        case .UNRECOGNIZED(let number): throw .malformed("parts \(number) are not known here")
        }
    }
}

extension Revision {
    /// A revision as requests name it; nil for 0, the newest.
    package init?(asked wire: Int64) throws(EtcdError) {
        guard wire >= 0 else {
            throw .malformed("revision \(wire): ask for one above 0, or 0 for the newest")
        }
        if wire == 0 { return nil }
        self.init(wire)
    }
}

/// How much a page may hold.
package struct PageSize: Hashable, Sendable {
    package var count: Int
    package var bytes: Int

    package init(_ limit: Int64, _ bytesMax: Int64) throws(EtcdError) {
        guard 0...Int64(RecordLimits.pageMax) ~= limit else {
            throw .malformed(
                "limit \(limit): a page has up to \(RecordLimits.pageMax); 0 stands for "
                    + "\(RecordLimits.pageDefault)")
        }
        guard 0...Int64(RecordLimits.pageBytesMax) ~= bytesMax else {
            throw .malformed(
                "bytes_max \(bytesMax): a page has up to \(RecordLimits.pageBytesMax) bytes; 0 stands "
                    + "for \(RecordLimits.pageBytesDefault)")
        }
        count = limit == 0 ? RecordLimits.pageDefault : Int(limit)
        bytes = bytesMax == 0 ? RecordLimits.pageBytesDefault : Int(bytesMax)
    }
}

extension Spine_V1_Version {
    package init(_ version: RecordVersion) {
        self.init()
        actor = version.actor ?? ""
        switch version.kind {
        case .put(let record): self.record = Spine_V1_Record(record)
        case .deletion: deletion = Spine_V1_Deletion(version)
        }
    }
}

extension EtcdError {
    /// Of a read of `spine.v1.Records`: etcd's words do not say what to do.
    package init(reading refusal: CommandRefusal) {
        switch refusal {
        case .compacted(let floor):
            self = .outOfReach(
                "the revision has been compacted, and can no longer be read: begin again at the newest, "
                    + "or at \(floor) or above")
        case .futureRevision(let current):
            self = .outOfReach(
                "the revision has not been reached: the keyspace stands at \(current)")
        default: self.init(refusal)
        }
    }
}

extension ReadConsistency {
    package init(_ serializable: Bool, _ maxStaleness: Int64) throws(EtcdError) {
        guard 0...RecordLimits.stalenessSecondsMax * 1_000 ~= maxStaleness else {
            throw .malformed(
                "max_staleness_milliseconds \(maxStaleness): up to a day, or 0 for a linearizable read"
            )
        }
        switch (serializable, maxStaleness) {
        case (false, 0): self = .linearizable
        case (true, 0): self = .applied
        case (false, let bound): self = .within(.milliseconds(bound))
        case (true, _):
            throw .malformed(
                "serializable reads have no bound: set max_staleness_milliseconds alone")
        }
    }
}
