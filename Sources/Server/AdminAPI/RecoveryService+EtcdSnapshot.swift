import AccessControl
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
import Transfers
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

    func saveSnapshot(
        _ request: Etcdserverpb_SnapshotRequest, _ call: RPCCallContext, _ writer: RPCStreamWriter
    ) throws(EtcdError) {
        let context = try store.authorize(reading: [.everything], try call.request())
        guard request.allowUnencrypted || !isEncrypted() else {
            throw .precondition(
                "the cluster is encrypted at rest, and an etcd snapshot is clear text; use spinectl backup create "
                    + "--recipient, or spinectl backup export-etcd --allow-unencrypted")
        }
        // A client that has named another keyspace does not expect the whole cluster.
        let mustBeWhole = context.keyspace == .default && !request.onlyKeyspace
        begin(writer) {
            do throws(NodeError) {
                if mustBeWhole, let refusal = try await refusalForOtherKeyspaces() {
                    return .success { writer.finish(Self.status(refusal)) }
                }
            } catch {
                return .failure(error)
            }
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

    /// nil unless another keyspace has been written. One that no majority confirms as unwritten counts too, apart from
    /// `fhir`: the last member of a cluster must still give a snapshot.
    private func refusalForOtherKeyspaces() async throws(NodeError) -> EtcdError? {
        var context = RequestContext.system.with(.fhir)
        context.readsWhileClosed = true
        var fhir = await archive.store.value(.linearizable, context) { $0.revision }
        var isConfirmed = true
        if case .failure = fhir {
            fhir = await archive.store.value(.serializable, context) { $0.revision }
            isConfirmed = false
        }
        let created = try await archive.created(linearizable: isConfirmed).concurrentMap {
            (try? await archive.position(of: $0))?.revision == Revision.initial.rawValue
                ? nil : $0.id.whole.name
        }
        let names = Set(created.compactMap(\.self) + (try fhir.get() > .initial ? ["fhir"] : []))
        guard !names.isEmpty else { return nil }
        let listed = names.sorted().prefix(20).joined(separator: ", ")
        return .precondition(
            "an etcd snapshot holds only keyspace default, and would lack the records of "
                + "\(listed)\(names.count > 20 ? " and more" : ""); back up the cluster with spinectl backup create, "
                + "or export one keyspace with spinectl backup export-etcd")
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
