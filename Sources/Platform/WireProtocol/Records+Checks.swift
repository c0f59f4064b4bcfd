import struct Foundation.Data
import Primitives
import RecordModel
import SwiftProtobuf

extension RecordCheck {
    static func all(_ wire: [Spine_V1_Check]) throws(EtcdError) -> [RecordCheck] {
        let versions = wire.reduce(0) { $0 + $1.expected.count }
        guard wire.count <= countMax, versions <= versionsMax else {
            throw .malformed(
                "the request has \(wire.count) checks that expect \(versions) versions; the limits are \(countMax) and \(versionsMax)"
            )
        }
        var checks: [RecordCheck] = []
        for (index, check) in wire.enumerated() { checks.append(try RecordCheck(check, index)) }
        return checks
    }

    private init(_ wire: Spine_V1_Check, _ index: Int) throws(EtcdError) {
        guard wire.unknownFields.data.isEmpty,
            wire.expected.allSatisfy(\.unknownFields.data.isEmpty)
        else {
            throw .malformed(
                "check \(index) has fields that this release does not support; upgrade the server")
        }
        guard wire.hasTerm == wire.key.isEmpty, !wire.hasTerm || wire.rangeEnd.isEmpty else {
            throw .malformed("check \(index) must have either a key or a term")
        }
        // A bound may be a key followed by a zero byte.
        guard max(wire.key.count, wire.rangeEnd.count) <= RecordLimits.keyBytesMax + 1 else {
            throw .malformed(
                "check \(index): a key is limited to \(RecordLimits.keyBytesMax) bytes")
        }
        self.init(
            wire.hasTerm
                ? .term(try TermMatch(wire.term, in: "check \(index)"))
                : .keys(KeyRange(key: Bytes(wire.key), rangeEnd: Bytes(wire.rangeEnd))),
            expected: wire.expected.map {
                Version(key: Bytes($0.key), modRevision: Revision($0.modRevision))
            })
    }
}

extension Spine_V1_Check {
    package var scopeBytes: Int {
        [key, rangeEnd, term.name, term.exact, term.prefix, term.range.from, term.range.to].reduce(
            0
        ) { $0 + $1.count }
    }
}
