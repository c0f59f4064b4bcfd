import Foundation
import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import Synchronization
import Threading
import Transfers
import WireProtocol

/// etcd as the source of a mirror. It gives its keys at one revision, and then its events. It cannot be fenced, and
/// holds no history back. Versions are stamped with the time at which they are read.
package final class EtcdParty: TransferParty, Sendable {
    private static let pageBytes = 1 << 20
    private static let eventsTimeout: Duration = .seconds(60)

    private let client: SpineClient
    /// Follows the size of the values. A page of the largest ones must fit in a response.
    private let keysPerPage = Atomic(32)

    /// Refuses a Spine server, whose index terms and history etcd's API does not show.
    package init(_ client: SpineClient) async throws {
        self.client = client
        let retention: Spine_V1_RetentionResponse? = try await client.read(
            MethodPath.Records.retention, Spine_V1_RetentionRequest())
        guard retention == nil else {
            throw OperatorError("the source is a Spine cluster; leave out --from-etcd")
        }
    }

    package func call(_ request: TransferRequest) throws -> TransferPage {
        switch request {
        case .read(let read): try waitFor { try await self.page(read) }
        case .hold: TransferPage()
        case .apply: throw TransferFailure("etcd cannot be the target of a mirror, nor be fenced")
        }
    }

    private func ask<Response: Message>(_ path: String, _ request: some Message) async throws
        -> Response
    {
        guard let response: Response = try await client.read(path, request) else {
            throw TransferFailure("the source does not implement \(path)")
        }
        return response
    }

    private func page(_ read: TransferRead) async throws -> TransferPage {
        var page = TransferPage()
        if read == .extras { page.content = try await extras().encoded }
        let status: Etcdserverpb_RangeResponse = try await ask(
            MethodPath.KV.range,
            Etcdserverpb_RangeRequest.with { ($0.key, $0.countOnly) = (Data([0]), true) })
        page.point.revision = Revision(status.header.revision)
        switch read {
        case .status, .extras, .size, .splitKey, .presence, .unindexed: break
        case .versions(let keys, _, let through, _, let form):
            try await addKeys(keys, at: through, form, to: &page)
        case .changes(_, let after, let through, let form):
            guard after <= page.revision else {
                throw TransferFailure(
                    "etcd is at revision \(page.revision), before the target; it was restored or replaced"
                )
            }
            page.through = after
            try await addEvents(through: through ?? page.revision, form, to: &page)
        }
        return page
    }

    private func addKeys(
        _ keys: KeyInterval, at revision: Revision, _ form: TransferRead.Form,
        to page: inout TransferPage
    )
        async throws
    {
        var request = Etcdserverpb_RangeRequest()
        (request.key, request.rangeEnd) = (
            Data(keys.lower.isEmpty ? [0] : keys.lower), Data(keys.upper ?? [0])
        )
        (request.revision, request.limit) = (
            revision.rawValue, Int64(keysPerPage.load(ordering: .relaxed))
        )
        let response: Etcdserverpb_RangeResponse = try await ask(MethodPath.KV.range, request)
        var bytes = 0
        for pair in response.kvs {
            guard bytes < Self.pageBytes else {
                page.nextKey = Bytes(pair.key)
                break
            }
            bytes += pair.key.count + pair.value.count
            page.add(
                Self.put(
                    Bytes(pair.key), Bytes(pair.value), created: pair.createRevision,
                    modified: pair.modRevision,
                    version: pair.version, lease: pair.lease), form)
            page.nextKey = response.more ? Bytes(pair.key) + [0] : nil
        }
        keysPerPage.store(
            bytes >= Self.pageBytes ? max(1, Int(page.count)) : min(4_000, 2 * Int(request.limit)),
            ordering: .relaxed)
    }

    /// Every revision of etcd has an event.
    private func addEvents(
        through last: Revision, _ form: TransferRead.Form, to page: inout TransferPage
    ) async throws {
        guard page.through < last else { return }
        page = try await withThrowingTaskGroup(of: TransferPage.self) { [client, page] group in
            group.addTask {
                var (page, bytes) = (page, 0)
                for try await batch in client.watch(.all, from: page.through.rawValue + 1) {
                    var subRevision: UInt32 = 0
                    for var version in batch.events.map(Self.version) {
                        let isNext = version.modRevision > page.through
                        if isNext, version.modRevision > last || bytes >= Self.pageBytes {
                            return page
                        }
                        subRevision = isNext ? 0 : subRevision + 1
                        (version.subRevision, page.through) = (subRevision, version.modRevision)
                        page.add(version, form)
                        bytes += VersionRow.encode(version).count
                    }
                    if page.through >= last { break }
                }
                return page
            }
            group.addTask {
                try await Task.sleep(for: Self.eventsTimeout)
                throw SpineError(
                    code: .unavailable, message: "etcd sent no event after revision \(page.through)"
                )
            }
            defer { group.cancelAll() }
            return try await group.next() ?? page
        }
    }

    private func extras() async throws -> TransferExtras {
        let listed: Etcdserverpb_LeaseLeasesResponse = try await ask(
            MethodPath.Lease.leases, Etcdserverpb_LeaseLeasesRequest())
        var leases: [Lease] = []
        for id in listed.leases.map(\.id) {
            let lease: Etcdserverpb_LeaseTimeToLiveResponse = try await ask(
                MethodPath.Lease.timeToLive, Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = id }
            )
            // One that has just expired takes its keys with it, at the target too.
            leases.append(
                Lease(id: LeaseID(id), seconds: max(1, lease.grantedTtl), generation: .zero))
        }
        var extras = TransferExtras()
        extras.metadata = KeyspaceMetadata(leases: leases)
        return extras
    }

    private static var now: HybridTimestamp {
        HybridTimestamp(microseconds: UInt64(Date().timeIntervalSince1970 * 1e6))
    }

    private static func version(_ event: WatchEvent) -> RecordVersion {
        switch event {
        case .put(let pair, _):
            put(
                pair.key, pair.value, created: pair.createRevision, modified: pair.modRevision,
                version: pair.version, lease: pair.lease)
        case .delete(let key, let revision, _):
            RecordVersion(
                key: key, modRevision: Revision(revision), subRevision: 0, timestamp: now,
                kind: .deletion)
        }
    }

    private static func put(
        _ key: Bytes, _ value: Bytes, created: Int64, modified: Int64, version: Int64, lease: Int64
    )
        -> RecordVersion
    {
        let record = Record(
            key: key, value: value, createRevision: Revision(created),
            modRevision: Revision(modified), version: version,
            lease: lease, timestamp: now)
        return RecordVersion(
            key: key, modRevision: record.modRevision, subRevision: 0, timestamp: record.timestamp,
            kind: .put(record))
    }
}
