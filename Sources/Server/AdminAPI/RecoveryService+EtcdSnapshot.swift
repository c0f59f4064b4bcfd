import BoltFile
import Cryptography
import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import WireProtocol

/// `etcdserverpb.Maintenance.Snapshot`: a keyspace as a database file that stock etcd restores
/// (docs/formats/etcd-snapshot.md). It is a stream like that of a recovery point, counted with them.
extension RecoveryService {
    /// Bytes of the file in one message. Clients of gRPC take 4 MiB unless told otherwise.
    private static let blobBytes = 128 << 10

    private enum Ended: Error {
        case clientGone
        case tooLarge
    }

    func saveSnapshot(_ call: RPCCallContext, _ writer: RPCStreamWriter) {
        let context: RequestContext
        do throws(EtcdError) {
            context = try store.authorize(reading: [.everything], try call.request())
        } catch {
            return writer.finish(Self.status(error))
        }
        begin(writer) {
            // All that was acknowledged before the call, where a quorum can tell; without one the
            // last members of a cluster give what they have, as etcd's always do.
            var found = await store.value(.linearizable, context) { reader in reader }
            if case .failure = found {
                found = await store.value(.serializable, context) { reader in reader }
            }
            switch found {
            case .success(let reader): return .success { writeDatabase(of: reader, to: writer) }
            case .failure(let error): return .failure(error)
            }
        }
    }

    private func writeDatabase(of reader: RecordReader, to writer: RPCStreamWriter) {
        do {
            var database = try EtcdDatabase(reader)
            var measure = BoltWriter()
            try database.write(to: &measure) { bytesMin, file in
                if writer.isClosed { throw Ended.clientGone }
                let bytes = max(Int(file.pageCount) * BoltWriter.pageBytes, bytesMin)
                if bytes > etcdSnapshotBytesMax { throw Ended.tooLarge }
            }
            try send(&database, pages: measure.pageCount, of: reader, to: writer)
            writer.finish()
        } catch Ended.clientGone {
            writer.finish(RPCStatus(.cancelled))
        } catch Ended.tooLarge {
            writer.finish(
                RPCStatus(
                    .failedPrecondition,
                    "spine: an etcd snapshot of keyspace \(reader.keyspace.name) would exceed "
                        + "the limit of \(etcdSnapshotBytesMax) bytes; use spinectl backup create"
                ))
        } catch {
            finish(writer, after: error, of: reader)
        }
    }

    private func send(
        _ database: inout EtcdDatabase, pages: UInt64, of reader: RecordReader,
        to writer: RPCStreamWriter
    ) throws {
        let digest = try RunningSHA256()
        var response = Etcdserverpb_SnapshotResponse()
        response.header = store.header(
            revision: reader.revision, keyspace: reader.keyspace)
        response.remainingBytes = pages * UInt64(BoltWriter.pageBytes)
        var file = BoltWriter(pageCount: pages)
        try database.write(to: &file) { _, file in
            if writer.isClosed { throw Ended.clientGone }
            let isLast = file.pageCount == pages
            guard file.bytesWritten >= Self.blobBytes || isLast else { return }
            let written = file.takePages()
            try digest.update(written)
            // A node of one large value is written at once.
            for start in stride(from: 0, to: written.count, by: Self.blobBytes) {
                let blob = written[start..<min(start + Self.blobBytes, written.count)]
                response.blob = Data(blob)
                response.remainingBytes -= UInt64(blob.count)
                guard send(response, to: writer, stallSeconds: Self.etcdStallSeconds) else {
                    throw Ended.clientGone
                }
                response.clearHeader()
            }
        }
        response.blob = Data(try digest.finish())
        guard send(response, to: writer, stallSeconds: Self.etcdStallSeconds) else {
            throw Ended.clientGone
        }
    }
}
