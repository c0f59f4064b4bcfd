import struct Foundation.Data
import RecordModel
import WireProtocol

extension SpineClient {
    /// A record, with its terms where the server has `spine.v1.Records`; from plain etcd the key's
    /// value alone.
    ///
    /// - Parameters:
    ///   - revision: as of then; nil is the newest.
    ///   - serializable: read what the asked node has applied, without asking the leader: cheaper,
    ///     and it may be behind.
    public func record(
        _ key: [UInt8], at revision: Int64? = nil, serializable: Bool = false
    ) async throws(SpineError) -> SpineRecord? {
        var request = Spine_V1_GetRequest()
        request.key = Data(key)
        request.revision = revision ?? 0
        request.serializable = serializable
        do throws(SpineError) {
            return try await call(MethodPath.Records.get, request, repetition: .harmless) {
                [asked = request.key] (response: Spine_V1_GetResponse) throws(SpineError)
                    -> SpineRecord? in
                try response.hasRecord ? SpineRecord(response.record, asked: asked) : nil
            }
        } catch {
            guard error.isUnimplemented else { throw error }
            var options = GetOptions()
            options.revision = revision
            options.serializable = serializable
            return try await get(.key(key), options).keyValues.first.map {
                SpineRecord(keyValue: $0, contentType: "", terms: [])
            }
        }
    }

    /// Begins a session, through which writes are made exactly once although answers are lost.
    ///
    /// Against a server without `spine.v1.Records`, such as plain etcd, the session has
    /// `isExactlyOnce` false: it then writes by transactions, and a write whose answer is lost is not
    /// repeated but ends in `outcomeUnknown`.
    ///
    /// - Parameter lifetime: how long the server remembers a client that is not heard of, 1 second to
    ///   a day. While the session is open it is kept by itself.
    public func openSession(
        lifetime: Duration = .seconds(60)
    ) async throws(SpineError) -> SpineSession {
        let session = SpineSession(client: self, seconds: lifetime.components.seconds)
        try await session.begin()
        return session
    }
}

extension SpineError {
    /// The server does not have the method.
    var isUnimplemented: Bool { grpcStatus == 12 }
}

extension Spine_V1_Record {
    /// Throws where the record is not what its writer had in hand, or not the one that was asked for.
    ///
    /// - Parameter asked: its key; nil: it was found by other means.
    func check(asked: Data?) throws(SpineError) {
        guard asked == nil || asked == key else {
            throw SpineError(
                code: .damaged,
                message: "the response holds a different key than was requested: the request was "
                    + "corrupted in transit")
        }
        guard hasChecksum else { return }
        var sum = RecordChecksum(key: key, value: value, contentType: contentType.utf8)
        for term in terms { sum.add(name: term.name, value: term.value) }
        guard sum.value == checksum else {
            throw SpineError(
                code: .damaged,
                message:
                    "the record at revision \(modRevision) does not match its checksum: it was "
                    + "corrupted in transit or in storage")
        }
    }
}

extension SpineRecord {
    /// - Parameter asked: the key that was asked for, where one was.
    init(_ wire: Spine_V1_Record, asked: Data? = nil) throws(SpineError) {
        try wire.check(asked: asked)
        self.init(
            keyValue: KeyValue(
                key: [UInt8](wire.key), value: [UInt8](wire.value),
                createRevision: wire.createRevision, modRevision: wire.modRevision,
                version: wire.version, lease: wire.lease),
            contentType: wire.contentType,
            terms: wire.terms.map {
                SpineTerm(name: [UInt8]($0.name), value: [UInt8]($0.value))
            })
    }
}

extension Spine_V1_Term {
    init(_ term: SpineTerm) {
        self.init()
        name = Data(term.name)
        value = Data(term.value)
    }
}

extension Spine_V1_Write {
    init(_ write: SpineWrite) {
        self.init()
        key = Data(write.key)
        switch write.change {
        case .put(let value, let contentType, let terms):
            put.value = Data(value)
            put.contentType = contentType
            put.terms = terms.map(Spine_V1_Term.init)
            put.removeTerms = write.removesTerms && terms.isEmpty
            put.checksum = RecordChecksum.of(
                key: write.key, value: value, contentType: contentType.utf8,
                terms: terms.map { IndexTerm(name: $0.name, value: $0.value) })
        case .delete: delete = Spine_V1_Delete()
        }
        conditions = write.conditions.map { condition in
            var wire = Spine_V1_Condition()
            switch condition {
            case .modRevision(let revision): wire.modRevision = revision
            case .version(let version): wire.version = version
            case .termUnused(let term): wire.termUnused = Spine_V1_Term(term)
            case .termHeldByThisOnly(let term):
                wire.termHeldByThisOnly = Spine_V1_Term(term)
            }
            return wire
        }
    }
}

extension SpineWriteOutcome {
    /// - Parameter writes: how many the request has.
    init(_ wire: Spine_V1_WriteResponse, writes: Int) {
        if wire.hasConflict {
            var conflict = SpineConflict(
                write: Int(wire.conflict.write), condition: Int(wire.conflict.condition),
                modRevision: wire.conflict.modRevision,
                holder: wire.conflict.holder.isEmpty ? nil : [UInt8](wire.conflict.holder))
            if conflict.write >= writes { conflict.check = conflict.write - writes }
            self = .conflict(conflict)
        } else {
            self = .written(
                revision: wire.revision,
                wire.results.map {
                    var receipt = SpineWriteReceipt(
                        existed: $0.existed, createRevision: $0.createRevision, version: $0.version)
                    receipt.modRevision = $0.modRevision
                    return receipt
                })
        }
    }
}
