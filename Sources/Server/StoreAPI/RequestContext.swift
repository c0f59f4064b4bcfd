import NIOCore
import RecordModel
import Synchronization
import Telemetry

/// Passed with every call of `Store`: the caller, the keyspace, the deadline, cancellation and the request ID.
package struct RequestContext: Sendable {
    /// `.system` for calls about the cluster or the member.
    package var keyspace: KeyspaceID
    /// Recorded as the author of the versions that the request writes. Set by access control.
    package var actor: String?
    /// Set by `Store.authorize(reading:_:)`. Without it, a read needs permission for the whole keyspace.
    package var isReadAuthorized = false
    /// For backups and transfers. Other linearizable reads fail while a transfer has closed the keyspace,
    /// and wait for the transactions that are prepared in it.
    package var readsWhileClosed = false
    /// The time, in microseconds, as of which a shard or partition is read. The group must have closed it.
    package var moment: UInt64?
    /// The group's revision at that moment, if an earlier read has found it.
    package var momentRevision: Revision?
    /// Such a read waits for at most one transaction, and never falls back to a moment.
    package var readsOneKey = false
    /// The read is likely to be short, so `Store.read` may complete on the origin's event loop. The completion must then
    /// not block, and must read rows only through `Store.attemptInMemory` or `Store.scan`.
    package var isBrief = false
    /// A brief read that needs no round may complete before `Store.read` returns. The caller must not be within a turn of
    /// consensus or another read.
    package var mayCompleteAtOnce = false
    private let origin: any RequestOrigin

    package init(_ origin: any RequestOrigin, keyspace: KeyspaceID) {
        self.origin = origin
        self.keyspace = keyspace
    }

    /// The keyspace, or the shard of it that the request was routed to. Permissions are those of `keyspace`.
    package var located: KeyspaceID {
        guard keyspace.isPlaced, let number = origin.shard else { return keyspace }
        return keyspace.shard(number)
    }

    package var caller: Caller { origin.caller }
    package var isRemote: Bool { origin.isRemote }
    package var deadline: NIODeadline? { origin.deadline }
    /// The client has cancelled or disconnected, or its deadline has passed. Readable from any thread.
    package var isCancelled: Bool { origin.isCancelled }
    /// The client's `x-request-id`, unchecked; nil if it sent none.
    package var requestID: String? { origin.requestID }
    package var ticket: (any AnyObject & Sendable)? { origin.ticket }
    package var trace: RequestTrace? { origin.trace }
    /// The writes get the mark of a revert. The timeline does not check marked writes for damage, so the claim of a
    /// user without the role `recovery` is not recorded.
    package var isRevert: Bool {
        origin.isRevert && (origin.ticket as? any RevertAuthority)?.mayMarkRevert != false
    }
    /// The loop on which a read starts; nil if it starts on a read thread. Checking a read of keyspace `system` and finding a
    /// moment read rows outside `Store.scan`.
    package var readLoop: (any EventLoop)? {
        isBrief && moment == nil && keyspace != .system ? origin.loop : nil
    }
    /// Requests with the same name share their time on the scan threads. It is the authenticated name, or else the host.
    package var sharingName: String {
        if let name = origin.actor ?? (origin.ticket as? any NamedCaller)?.callerName {
            return "user " + name
        }
        let address: String = caller.address ?? ""
        return String(address[..<(address.lastIndex(of: ":") ?? address.endIndex)])
    }
    package var earlierWork: Int { origin.earlierWork }
    package var sharedRounds: SharedRounds? { origin.sharedRounds }
    /// A gRPC call, which includes the JSON gateway's. False for FHIR, probes and background work.
    package var isRPC: Bool { type(of: origin) != HTTPRequestOrigin.self }

    /// The context of the same request for another keyspace.
    package func with(_ keyspace: KeyspaceID) -> RequestContext {
        var context = self
        context.isReadAuthorized = isReadAuthorized && keyspace == self.keyspace
        context.keyspace = keyspace
        return context
    }
}

/// A request's ticket, which knows the caller's roles.
package protocol RevertAuthority: AnyObject {
    var mayMarkRevert: Bool { get }
}

/// A request's ticket, which knows the caller's authenticated name.
package protocol NamedCaller: AnyObject {
    var callerName: String? { get }
}

/// The client that made a request.
package struct Caller: Hashable, Sendable {
    /// `host:port`, or `unix:0` on a Unix socket; nil for a request from within the process.
    package var address: String?

    package init(address: String?) { self.address = address }

    package init(peer: SocketAddress?) {
        if case .v4(let known)? = peer {
            // A `sockaddr_in` has the port at offset 2 and the host at offset 4, both in network order.
            address = withUnsafeBytes(of: known.address) {
                Self.text(
                    host: UInt32(bigEndian: $0.loadUnaligned(fromByteOffset: 4, as: UInt32.self)),
                    port: UInt16(bigEndian: $0.loadUnaligned(fromByteOffset: 2, as: UInt16.self)))
            }
            return
        }
        if case .unixDomainSocket? = peer { address = "unix:0" }
        guard let host = peer?.ipAddress, let port = peer?.port else { return }
        address = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// Every audit entry has an address, and `inet_ntop` takes ten times as long.
    private static func text(host: UInt32, port: UInt16) -> String {
        String(unsafeUninitializedCapacity: 21) { text in
            var count: Int = 0
            func write(_ number: UInt32, after separator: Unicode.Scalar) {
                if count > 0 {
                    text[count] = UInt8(ascii: separator)
                    count += 1
                }
                var unit: UInt32 = 1
                while unit * 10 <= number { unit *= 10 }
                while unit > 0 {
                    text[count] = UInt8(ascii: "0") + UInt8(number / unit % 10)
                    (count, unit) = (count + 1, unit / 10)
                }
            }
            for index: UInt32 in 0..<4 { write(host >> (24 - 8 * index) & 0xFF, after: ".") }
            write(UInt32(port), after: ":")
            return count
        }
    }
}

/// The transport's object for one request. A context refers to it instead of copying from it, so that
/// creating a context allocates nothing.
package protocol RequestOrigin: AnyObject, Sendable {
    var caller: Caller { get }
    /// The client is not on the host of the member that it has reached.
    var isRemote: Bool { get }
    var deadline: NIODeadline? { get }
    var isCancelled: Bool { get }
    var requestID: String? { get }
    /// Access control's record of having admitted the request; nil if it has not.
    var ticket: (any AnyObject & Sendable)? { get }
    /// nil for background work, and if requests are neither logged nor traced.
    var trace: RequestTrace? { get }
    /// The shard that a member has chosen for the request. A client cannot set it.
    var shard: UInt32? { get }
    /// The client says that its writes undo earlier ones (`Authorship.Kind.revert`).
    var isRevert: Bool { get }
    /// The event loop of the request's connection, for brief reads.
    var loop: (any EventLoop)? { get }
    /// The authenticated name, if the request has no ticket with it.
    var actor: String? { get }
    /// About the microseconds that the request's earlier reads have taken.
    var earlierWork: Int { get }
    /// nil if each linearizable read takes a round of its own, as those of shards always do.
    var sharedRounds: SharedRounds? { get }
}

extension RequestOrigin {
    package var isRemote: Bool { false }
    package var shard: UInt32? { nil }
    package var isRevert: Bool { false }
    package var loop: (any EventLoop)? { nil }
    package var actor: String? { nil }
    package var earlierWork: Int { 0 }
    package var sharedRounds: SharedRounds? { nil }
}

/// The origin of an HTTP request. HTTP has no deadline.
package final class HTTPRequestOrigin: RequestOrigin {
    package let requestID: String?
    package let ticket: (any AnyObject & Sendable)?
    package let trace: RequestTrace?
    package let loop: (any EventLoop)?
    package let isRemote: Bool
    package let actor: String?
    package let earlierWork: Int
    package let sharedRounds: SharedRounds?
    private let isAbandoned: (@Sendable () -> Bool)?
    private let peer: SocketAddress?
    private let cancelled = Atomic(false)

    package init(
        peer: SocketAddress?, requestID: String?, ticket: (any AnyObject & Sendable)? = nil,
        trace: RequestTrace? = nil, loop: (any EventLoop)? = nil, isRemote: Bool = false,
        actor: String? = nil, earlierWork: Int = 0, sharedRounds: SharedRounds? = nil,
        isAbandoned: (@Sendable () -> Bool)? = nil
    ) {
        (self.sharedRounds, self.isAbandoned) = (sharedRounds, isAbandoned)
        (self.actor, self.earlierWork) = (actor, earlierWork)
        self.isRemote = isRemote
        self.loop = loop
        self.trace = trace
        self.ticket = ticket
        self.peer = peer
        self.requestID = requestID
    }

    package var caller: Caller { Caller(peer: peer) }
    package var deadline: NIODeadline? { nil }
    package var isCancelled: Bool { cancelled.load(ordering: .relaxed) || isAbandoned?() == true }

    package func cancel() { cancelled.store(true, ordering: .relaxed) }
}
