import Dispatch
import Glibc
import NIOCore
import Synchronization

/// Runs getaddrinfo(3), which blocks and cannot be cancelled, outside the event loops.
///
/// Each name is resolved on its own thread: SwiftNIO's default resolver has one serial queue per event
/// loop, where one slow name delays all others. Callers that ask for the same name share one query,
/// so retries never add threads. Nothing is cached: a host may change its address at any time.
final class SystemResolver: Sendable {
    struct Query: Hashable, Sendable {
        var host: String
        var port: Int
    }
    typealias Completion = @Sendable (Result<[SocketAddress], HostLookupError>) -> Void

    static let shared = SystemResolver()

    private let inFlight = Mutex<[Query: [UInt64: Completion]]>([:])
    private let nextTicket = Atomic<UInt64>(0)

    /// - Parameter completion: called on the query's thread with a lock held; must not block.
    /// - Returns: a ticket for `abandon`.
    func resolve(_ query: Query, completion: @escaping Completion) -> UInt64 {
        let ticket = nextTicket.wrappingAdd(1, ordering: .relaxed).newValue
        let isNew = inFlight.withLock { queries in
            let isNew = queries[query] == nil
            queries[query, default: [:]][ticket] = completion
            return isNew
        }
        guard isNew else { return ticket }
        // A serial queue gets its own thread, outside the pool that Swift tasks run on.
        DispatchQueue(label: "spine-dns").async { [self] in
            let result = Self.addresses(for: query)
            inFlight.withLock { queries in
                guard let waiting = queries.removeValue(forKey: query) else { return }
                for completion in waiting.values { completion(result) }
            }
        }
        return ticket
    }

    /// The ticket's completion is not called after this returns. The query continues, so that a retry
    /// can use its result.
    func abandon(_ query: Query, ticket: UInt64) {
        inFlight.withLock { _ = $0[query]?.removeValue(forKey: ticket) }
    }

    private static func addresses(for query: Query) -> Result<[SocketAddress], HostLookupError> {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_protocol = Int32(IPPROTO_TCP)
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(query.host, String(query.port), &hints, &list)
        guard code == 0, let first = list else {
            return .failure(
                HostLookupError(host: query.host, reason: String(cString: gai_strerror(code))))
        }
        defer { freeaddrinfo(first) }
        var addresses: [SocketAddress] = []
        for entry in sequence(first: first, next: { $0.pointee.ai_next }) {
            guard let bytes = UnsafeRawPointer(entry.pointee.ai_addr) else { continue }
            if entry.pointee.ai_family == AF_INET {
                addresses.append(SocketAddress(bytes.load(as: sockaddr_in.self), host: query.host))
            } else if entry.pointee.ai_family == AF_INET6 {
                addresses.append(SocketAddress(bytes.load(as: sockaddr_in6.self), host: query.host))
            }
        }
        return .success(addresses)
    }
}
