import AccessModel
import FHIRSearch
import Primitives
import RecordModel

extension Revision: WireValue {
    func write(to wire: inout ByteWriter) { Int(rawValue).write(to: &wire) }

    init(from wire: inout ByteReader) throws {
        self.init(Int64(try Int(from: &wire)))
    }
}

extension VersionPosition: WireValue {
    func write(to wire: inout ByteWriter) {
        revision.write(to: &wire)
        Int(subRevision).write(to: &wire)
    }

    init(from wire: inout ByteReader) throws {
        self.init(revision: try wire.take(), subRevision: UInt32(clamping: try Int(from: &wire)))
    }
}

extension HybridTimestamp: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(Int(clamping: microseconds), Int(logical)) }

    init(from wire: inout ByteReader) throws {
        self.init(
            microseconds: UInt64(clamping: try Int(from: &wire)),
            logical: UInt32(clamping: try Int(from: &wire)))
    }
}

extension TermRange: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(lower, upper) }

    init(from wire: inout ByteReader) throws {
        self.init(lower: try wire.take(), upper: try wire.take())
    }
}

extension DerivedGuard: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(keyPrefix, clauses, since) }

    init(from wire: inout ByteReader) throws {
        self.init(keyPrefix: try wire.take(), clauses: try wire.take(), since: try wire.take())
    }
}

extension QueryItem: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(name, value) }

    init(from wire: inout ByteReader) throws {
        self.init(name: try wire.take(), value: try wire.take())
    }
}

extension RecordVersion: WireValue {
    func write(to wire: inout ByteWriter) { VersionRow.encode(self, into: &wire) }
    init(from wire: inout ByteReader) throws { self = try VersionRow.decode(from: &wire) }
}

extension Record: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(RecordVersion(self, subRevision: 0)) }

    init(from wire: inout ByteReader) throws {
        guard let record = try RecordVersion(from: &wire).content else { throw wire.invalid }
        self = record
    }
}

extension TxnRequest: WireValue {
    func write(to wire: inout ByteWriter) {
        let unused = ProposalID(node: NodeID(1), incarnation: 0, sequence: 0)
        wire.put(Command(id: unused, body: .operation(.txn(self))).encode())
    }

    init(from wire: inout ByteReader) throws {
        guard case .operation(.txn(let txn)) = try Command(decoding: Bytes(from: &wire)).body else {
            throw wire.invalid
        }
        self = txn
    }
}

/// FHIR writes look only at the results of their puts and deletions.
extension OperationResult: WireValue {
    func write(to wire: inout ByteWriter) {
        switch self {
        case .put(let previous): wire.put(1, previous)
        case .deleteRange(let count, let previous): wire.put(2, count, previous)
        case .range, .txn: wire.put(0)
        }
    }

    init(from wire: inout ByteReader) throws {
        switch try Int(from: &wire) {
        case 0: self = .range(RangeResult())
        case 1: self = .put(previous: try wire.takeOptional())
        case 2: self = .deleteRange(deleted: try wire.take(), previous: try wire.take())
        default: throw wire.invalid
        }
    }
}

extension TxnResult: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(succeeded, results) }

    init(from wire: inout ByteReader) throws {
        self.init(succeeded: try wire.take(), results: try wire.take())
    }
}

extension AppliedTxn: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(revision, timestamp, result) }

    init(from wire: inout ByteReader) throws {
        self.init(revision: try wire.take(), timestamp: try wire.take(), result: try wire.take())
    }
}

/// An enforced record policy travels as further words among the scopes.
extension FHIRAccess: WireValue {
    private static let (enforced, administrator) = ("policy", "administrator")

    func write(to wire: inout ByteWriter) {
        var words = grant.scopes.map(\.description)
        if policy.mode == .enforced {
            words +=
                [Self.enforced] + policy.rights.map(\.rawValue)
                + (policy.kind == .administrator ? [Self.administrator] : [])
        }
        wire.put(words.joined(separator: " "), grant.patient, grant.isUnrestricted, actor)
    }

    init(from wire: inout ByteReader) throws {
        let scope: String = try wire.take()
        let scoped = SMARTGrant(scope: scope, patient: try wire.takeOptional())
        self.init(
            grant: try Bool(from: &wire) ? .unrestricted : scoped, actor: try wire.takeOptional())
        let words = scope.split(separator: " ").map(String.init)
        if words.contains(Self.enforced) {
            policy = .init(grant, .enforced, administers: words.contains(Self.administrator))
        }
    }
}

extension Search.Cursor: WireValue {
    func write(to wire: inout ByteWriter) {
        switch self {
        case .after(let position):
            wire.write(true)
            position.write(to: &wire)
        case .offset(let offset): wire.put(false, offset)
        }
    }

    init(from wire: inout ByteReader) throws {
        self = try Bool(from: &wire) ? .after(wire.take()) : .offset(wire.take())
        // It may come from a page token.
        if case .offset(..<0) = self { throw wire.invalid }
        if case .after(let position) = self,
            position.revision.rawValue == .max || position.subRevision == .max
        {
            throw wire.invalid
        }
    }
}
