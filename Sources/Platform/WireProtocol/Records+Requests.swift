import struct Foundation.Data
import Primitives
import RecordModel
import SwiftProtobuf

extension RecordBatch {
    package init(_ wire: Spine_V1_WriteRequest, _ limits: RecordLimits) throws(EtcdError) {
        guard (wire.checks.isEmpty ? 1 : 0)...RecordLimits.writesMax ~= wire.writes.count else {
            throw .malformed(
                "a request must have 1 to \(RecordLimits.writesMax) writes, not \(wire.writes.count)"
            )
        }
        guard wire.unknownFields.data.isEmpty else {
            throw .malformed(
                "the request has fields that this release does not support; upgrade the server")
        }
        var writes: [RecordWrite] = []
        writes.reserveCapacity(wire.writes.count)
        for (place, write) in wire.writes.enumerated() {
            do throws(WriteFault) {
                writes.append(try RecordWrite(write, limits))
            } catch {
                throw .malformed("write \(place): \(error.text)")
            }
        }
        self.init(writes, checks: try RecordCheck.all(wire.checks))
        switch validate() {
        case .duplicateKey: throw .malformed("two writes have the same key")
        case .some(let refusal): throw EtcdError(refusal)
        case nil: break
        }
        // Of the very bytes that go into the log.
        for (place, write) in writes.enumerated() where !write.matchesChecksum {
            throw .changedOnItsWay(write: place)
        }
    }
}

/// What is wrong with one write, for a message that says which.
private struct WriteFault: Error {
    var text: String
    init(_ text: String) { self.text = text }
}

extension Spine_V1_Write {
    /// One bit of a field's number makes a deletion of a put, and nothing of a condition: what remains of them has
    /// fields that nobody knows.
    fileprivate var hasUnknownFields: Bool {
        !unknownFields.data.isEmpty || !put.unknownFields.data.isEmpty
            || !delete.unknownFields.data.isEmpty
    }
}

extension RecordWrite {
    fileprivate init(_ wire: Spine_V1_Write, _ limits: RecordLimits) throws(WriteFault) {
        if wire.hasUnknownFields {
            throw WriteFault("it has fields that this release does not support; upgrade the server")
        }
        let change: Change
        var checksum: UInt32?
        switch wire.change {
        case .put(let put):
            guard put.value.count <= limits.valueBytesMax else {
                throw WriteFault(
                    "the value has \(put.value.count) bytes; the limit is "
                        + "\(limits.valueBytesMax) (--max-record-bytes)")
            }
            guard put.contentType.utf8.count <= RecordLimits.contentTypeBytesMax,
                put.contentType.utf8.allSatisfy({ 0x20...0x7E ~= $0 })
            else {
                throw WriteFault(
                    "content_type must be printable ASCII, up to "
                        + "\(RecordLimits.contentTypeBytesMax) characters")
            }
            guard put.terms.count <= RecordLimits.termsMax else {
                throw WriteFault(
                    "\(put.terms.count) terms; the limit is \(RecordLimits.termsMax)")
            }
            var terms: [IndexTerm] = []
            for term in put.terms { terms.append(try IndexTerm(term)) }
            change = .put(
                value: Bytes(put.value), contentType: Bytes(put.contentType.utf8), terms: terms)
            if put.hasChecksum { checksum = put.checksum }
        case .delete: change = .delete
        case nil: throw WriteFault("neither put nor delete is set")
        }
        guard 1...RecordLimits.keyBytesMax ~= wire.key.count else {
            throw WriteFault(
                "a key must have 1 to \(RecordLimits.keyBytesMax) bytes, not \(wire.key.count)")
        }
        guard wire.conditions.count <= RecordLimits.conditionsMax else {
            throw WriteFault(
                "\(wire.conditions.count) conditions; the limit is \(RecordLimits.conditionsMax)")
        }
        var conditions: [RecordCondition] = []
        for condition in wire.conditions {
            switch condition.condition {
            case .modRevision(let revision): conditions.append(.modRevision(Revision(revision)))
            case .version(let version): conditions.append(.version(version))
            case .termUnused(let term): conditions.append(.termUnused(try IndexTerm(term)))
            case .termHeldByThisOnly(let term):
                conditions.append(.termHeldByThisOnly(try IndexTerm(term)))
            // One that is not known here would otherwise hold always.
            case nil:
                throw WriteFault("a condition is empty, or this release does not support it")
            }
        }
        self.init(
            key: Bytes(wire.key), change: change, conditions: conditions, checksum: checksum)
    }
}

extension IndexTerm {
    fileprivate init(_ wire: Spine_V1_Term) throws(WriteFault) {
        guard 1...RecordLimits.termBytesMax ~= wire.name.count,
            wire.value.count <= RecordLimits.termBytesMax
        else {
            throw WriteFault(
                """
                a term's name must not be empty, and its name and value are each limited to \
                \(RecordLimits.termBytesMax) bytes
                """
            )
        }
        self.init(name: Bytes(wire.name), value: Bytes(wire.value))
    }
}

extension SessionToken {
    package init(_ wire: Spine_V1_Token) throws(EtcdError) {
        self.init(
            session: LeaseID(wire.session), sequence: wire.sequence,
            answeredThrough: wire.answeredThrough)
        if let refusal = validate() { throw EtcdError(refusal) }
    }
}
