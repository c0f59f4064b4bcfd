import struct Foundation.Data
import NIOCore
import RecordModel
import SwiftProtobuf
import WireProtocol

/// A call of etcd's as an operation of `spine.v1.Records` that does the same. To a server that has those it goes with
/// what all tasks ask at the same time, on one stream (`RecordPipeline`); to others it is the call that it was.
struct SharedForm<Response: Sendable>: Sendable {
    /// The operation's, were it a call of its own.
    let path: String
    let request: any SwiftProtobuf.Message
    /// What etcd's call would have answered.
    let response: @Sendable (ByteBuffer) throws(SpineError) -> Response
}

extension SharedForm where Response == Etcdserverpb_PutResponse {
    /// nil: the put asks for what writes of records do not have, or is too large to share a stream.
    init?(_ put: Etcdserverpb_PutRequest) {
        guard put.lease == 0, !put.prevKv, !put.ignoreValue, !put.ignoreLease,
            put.value.count < RecordPipeline.requestBytesMax
        else { return nil }
        var write = Spine_V1_Write()
        write.key = put.key
        write.put.value = put.value
        write.put.checksum = RecordChecksum.of(
            key: put.key, value: put.value, contentType: "".utf8, terms: [])
        var request = Spine_V1_WriteRequest()
        request.writes = [write]
        self.init(
            path: MethodPath.Records.write, request: request,
            response: { (bytes: ByteBuffer) throws(SpineError) -> Etcdserverpb_PutResponse in
                let written = try Spine_V1_WriteResponse(answer: bytes)
                var response = Etcdserverpb_PutResponse()
                response.header.revision = written.revision
                return response
            })
    }
}

extension SharedForm where Response == Etcdserverpb_RangeResponse {
    /// nil: more is asked for, or less, than what one key holds now. Of the past a record tells more than etcd's
    /// calls do, which are held against the last compaction.
    init?(_ range: Etcdserverpb_RangeRequest) {
        var ofOneKey = Etcdserverpb_RangeRequest()
        ofOneKey.key = range.key
        ofOneKey.serializable = range.serializable
        guard range == ofOneKey else { return nil }
        var request = Spine_V1_GetRequest()
        request.key = range.key
        request.serializable = range.serializable
        self.init(
            path: MethodPath.Records.get, request: request,
            response: { (bytes: ByteBuffer) throws(SpineError) -> Etcdserverpb_RangeResponse in
                let found = try Spine_V1_GetResponse(answer: bytes)
                var response = Etcdserverpb_RangeResponse()
                response.header.revision = found.revision
                if found.hasRecord {
                    try found.record.check(asked: range.key)
                    response.kvs = [Mvccpb_KeyValue(found.record)]
                    response.count = 1
                }
                return response
            })
    }
}

extension Mvccpb_KeyValue {
    fileprivate init(_ record: Spine_V1_Record) {
        self.init()
        key = record.key
        value = record.value
        createRevision = record.createRevision
        modRevision = record.modRevision
        version = record.version
        lease = record.lease
    }
}
