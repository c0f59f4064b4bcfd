import struct Foundation.Data
import NIOCore
import RPC
import SwiftProtobuf
import WireProtocol

/// Those who want the same name, in the order in which they came: keys `NAME/LEASE` bound to leases,
/// ordered by their create revision, the first of whom has it. It is the layout of etcd's client
/// package `concurrency`, so that its locks and elections and those of these services are the same.
struct WaitingLine: Sendable {
    /// Seconds of the lease that is granted to who brings none, as etcd's sessions.
    private static let leaseSeconds: Int64 = 60

    let client: LocalClient
    let metadata: RPCMetadata
    private let prefix: Data

    init(_ name: Data, client: LocalClient, metadata: RPCMetadata) {
        self.client = client
        self.metadata = metadata
        prefix = name + Data("/".utf8)
    }

    /// A place in the line.
    struct Place: Sendable {
        var key: Data
        var lease: Int64
        /// Of the key's creation: the lower, the earlier.
        var revision: Int64
        /// What the key held before, if the lease had a place already.
        var found: Data?
        var header: Etcdserverpb_ResponseHeader
    }

    /// Takes the place of this lease, or finds it; it is given up when `body` fails.
    ///
    /// - Parameter lease: 0: one is granted, and kept alive until `body` has ended.
    func join<Value: Sendable>(
        lease: Int64, value: Data, _ body: (Place) async throws -> Value
    ) async throws -> Value {
        let waiter = try client.takeWaiter()
        defer { withExtendedLifetime(waiter) {} }
        // The caller's lease is the caller's to keep, and ends with it. Of one that is granted here nobody
        // knows before the answer.
        guard lease == 0 else { return try await holdingPlace(of: lease, value, body) }
        let granted = try await grant()
        return try await keepingAlive(granted) {
            try await holdingPlace(of: granted, value, body)
        }
    }

    private func holdingPlace<Value: Sendable>(
        of lease: Int64, _ value: Data, _ body: (Place) async throws -> Value
    ) async throws -> Value {
        // To its end, also when the caller goes meanwhile: a place that nobody knows of would keep
        // those behind it waiting.
        let place = try await Task { try await take(lease, value) }.value
        do {
            try Task.checkCancellation()
            return try await body(place)
        } catch {
            // What the lease had before this call is another's, who may hold the lock.
            guard place.found == nil else { throw error }
            let leaving = Task { try await leave(place.key, place.revision) }
            _ = await leaving.result
            throw error
        }
    }

    private func take(_ lease: Int64, _ value: Data) async throws -> Place {
        let key = prefix + Data(String(UInt64(bitPattern: lease), radix: 16).utf8)
        var put = Etcdserverpb_PutRequest()
        put.key = key
        put.value = value
        put.lease = lease
        var get = Etcdserverpb_RangeRequest()
        get.key = key
        var txn = Etcdserverpb_TxnRequest()
        txn.compare = [Self.created(key, at: 0)]
        txn.success = [.with { $0.requestPut = put }]
        txn.failure = [.with { $0.requestRange = get }]
        let response = try await client.call(
            MethodPath.KV.txn, txn, Etcdserverpb_TxnResponse.self, metadata)
        var place = Place(
            key: key, lease: lease, revision: response.header.revision, header: response.header)
        if !response.succeeded, let found = response.responses.first?.responseRange.kvs.first {
            place.revision = found.createRevision
            place.found = found.value
        }
        return place
    }

    /// Waits until nobody is before this place.
    ///
    /// - Returns: of the answer that showed it.
    /// - Throws: when the lease has ended meanwhile.
    func wait(at place: Place) async throws -> Etcdserverpb_ResponseHeader {
        while true {
            let before = try await newest(through: place.revision - 1)
            guard let last = before.kvs.first else { break }
            try await deletion(of: last.key, after: before.header.revision)
        }
        var own = Etcdserverpb_RangeRequest()
        own.key = place.key
        let response = try await client.call(
            MethodPath.KV.range, own, Etcdserverpb_RangeResponse.self, metadata)
        guard response.kvs.first?.createRevision == place.revision else {
            throw RPCStatus(.unknown, "concurrency: session is expired")
        }
        return response.header
    }

    /// Who joined last, up to this revision.
    private func newest(through revision: Int64) async throws -> Etcdserverpb_RangeResponse {
        var request = everybody
        request.sortOrder = .descend
        request.sortTarget = .create
        request.limit = 1
        request.maxCreateRevision = revision
        guard revision > 0 else { return Etcdserverpb_RangeResponse() }
        return try await client.call(
            MethodPath.KV.range, request, Etcdserverpb_RangeResponse.self, metadata)
    }

    /// Who is first: has the lock, or leads.
    func first() async throws -> Etcdserverpb_RangeResponse {
        var request = everybody
        request.sortOrder = .ascend
        request.sortTarget = .create
        request.limit = 1
        return try await client.call(
            MethodPath.KV.range, request, Etcdserverpb_RangeResponse.self, metadata)
    }

    private var everybody: Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = prefix
        request.rangeEnd = prefix.dropLast() + Data([UInt8(ascii: "/") + 1])
        return request
    }

    private func deletion(of key: Data, after revision: Int64) async throws {
        var events = try events(of: key, after: revision)
        while try await events.next().type != .delete {}
    }

    /// Waits until somebody joins.
    func arrival(after revision: Int64) async throws {
        var events = try events(of: prefix, through: everybody.rangeEnd, after: revision)
        while try await events.next().type != .put {}
    }

    /// What happens to a key, or to a range of them, from the next revision on.
    func events(
        of key: Data, through end: Data = Data(), after revision: Int64
    ) throws -> EventReader {
        var create = Etcdserverpb_WatchCreateRequest()
        create.key = key
        create.rangeEnd = end
        create.startRevision = revision + 1
        let request = Etcdserverpb_WatchRequest.with { $0.createRequest = create }
        return EventReader(
            messages: try client.stream(MethodPath.Watch.watch, request, metadata, .waits)
                .makeAsyncIterator())
    }

    struct EventReader {
        fileprivate var messages: RPCMessageStream.AsyncIterator
        private var pending: ArraySlice<Mvccpb_Event> = []

        fileprivate init(messages: RPCMessageStream.AsyncIterator) { self.messages = messages }

        /// - Throws: also when the watch is over.
        mutating func next() async throws -> Mvccpb_Event {
            while true {
                if let event = pending.popFirst() { return event }
                guard let message = try await messages.next() else {
                    throw RPCStatus(.unavailable, "the watch ended")
                }
                let response = try Etcdserverpb_WatchResponse(
                    serializedBytes: Array(message.readableBytesView))
                if response.canceled {
                    throw RPCStatus(
                        .unavailable, "the watch was cancelled: \(response.cancelReason)")
                }
                pending = response.events[...]
            }
        }
    }

    /// Gives the place up, if it is still held.
    @discardableResult
    func leave(_ key: Data, _ revision: Int64) async throws -> Etcdserverpb_TxnResponse {
        var delete = Etcdserverpb_DeleteRangeRequest()
        delete.key = key
        var txn = Etcdserverpb_TxnRequest()
        txn.compare = [Self.created(key, at: revision)]
        txn.success = [.with { $0.requestDeleteRange = delete }]
        return try await client.call(
            MethodPath.KV.txn, txn, Etcdserverpb_TxnResponse.self, metadata)
    }

    static func created(_ key: Data, at revision: Int64) -> Etcdserverpb_Compare {
        var compare = Etcdserverpb_Compare()
        compare.key = key
        compare.target = .create
        compare.result = .equal
        compare.createRevision = revision
        return compare
    }

    // MARK: Leases

    private func grant() async throws -> Int64 {
        var request = Etcdserverpb_LeaseGrantRequest()
        request.ttl = Self.leaseSeconds
        return try await client.call(
            MethodPath.Lease.grant, request, Etcdserverpb_LeaseGrantResponse.self, metadata
        ).id
    }

    private func keepingAlive<Value: Sendable>(
        _ lease: Int64, _ body: () async throws -> Value
    ) async throws -> Value {
        let keeping = Task {
            while !Task.isCancelled {
                // Without an answer the lease may live yet: it is asked for again soon.
                var pause = Duration.seconds(1)
                if let seconds = try? await keepAlive(lease) {
                    // It has ended: whoever waits finds its key gone.
                    guard seconds > 0 else { return }
                    pause = .milliseconds(max(1, seconds * 1000 / 3))
                }
                try await Task.sleep(for: pause)
            }
        }
        defer { keeping.cancel() }
        return try await body()
    }

    /// - Returns: seconds that it has from now; 0: it has ended.
    private func keepAlive(_ lease: Int64) async throws -> Int64 {
        var request = Etcdserverpb_LeaseKeepAliveRequest()
        request.id = lease
        for try await message in try client.stream(
            MethodPath.Lease.keepAlive, request, metadata, .steps)
        {
            return try Etcdserverpb_LeaseKeepAliveResponse(
                serializedBytes: Array(message.readableBytesView)
            ).ttl
        }
        throw RPCStatus(.unavailable, "the lease's keep-alive got no response")
    }
}
