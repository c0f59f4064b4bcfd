import NIOCore
import Primitives
import RecordModel
import RecordStore
import SwiftProtobuf
import WireProtocol

extension WatchResponseEncoder {
    func encode(_ effect: WatchEffect) -> ByteBuffer {
        switch effect {
        case .events(let delivery): return encode(delivery, allocator: ByteBufferAllocator())
        case .created(_, let watch, let revision):
            return encode(Etcdserverpb_WatchResponse(created: watch), revision)
        case .refused(_, let refusal, let revision):
            return encode(Etcdserverpb_WatchResponse(refused: refusal), revision)
        case .cancelled(_, let watch, let revision):
            return encode(Etcdserverpb_WatchResponse(cancelled: watch), revision)
        case .compacted(_, let watch, let floor):
            // etcd's header states no revision here.
            return encode(
                Etcdserverpb_WatchResponse(cancelled: watch, compactRevision: floor.rawValue),
                .none)
        case .progress(_, let watch, let revision):
            return encode(Etcdserverpb_WatchResponse(progressOf: watch), revision)
        }
    }

    func encode(
        _ response: Etcdserverpb_WatchResponse, _ revision: Revision
    ) -> ByteBuffer {
        var response = response
        response.header.clusterID = cluster
        response.header.memberID = member
        response.header.revision = revision.rawValue
        response.header.raftTerm = term
        do {
            return ByteBuffer(bytes: try response.serializedBytes() as [UInt8])
        } catch {
            preconditionFailure("a WatchResponse cannot be encoded: \(error)")
        }
    }
}
