import AccessModel
import Synchronization
import Threading

/// Enforces `TenantLimits` for each actor on this member.
final class Tenants: Sendable {
    /// Watchers or bytes that count against an actor until they are released, at the latest with this object.
    final class Reservation: Sendable {
        private let tenants: Tenants
        private let actor: String
        private let watches: UInt64
        private let bytes: UInt64
        private let isHeld = Atomic(true)

        fileprivate init(
            _ tenants: Tenants, _ actor: String, watches: UInt64 = 0, bytes: UInt64 = 0
        ) {
            (self.tenants, self.actor, self.watches, self.bytes) = (tenants, actor, watches, bytes)
        }

        deinit { release() }

        func release() {
            guard isHeld.exchange(false, ordering: .relaxed) else { return }
            tenants.usage.withLock { usage in
                usage[actor]?.watches -= watches
                usage[actor]?.bytes -= bytes
            }
        }
    }

    private struct Usage {
        var requests = TokenBucket()
        var watches: UInt64 = 0
        var bytes: UInt64 = 0
    }

    /// Above it, actors with nothing reserved are forgotten. Bearer tokens can name any number of actors.
    private static let actorsMax = 100_000
    private let usage = Mutex<[String: Usage]>([:])

    /// Counts one request. A burst may be one second's worth, and one request may exceed the byte limit by itself.
    func request(by principal: Principal, bytes count: Int) throws(AccessDenial) -> Reservation? {
        let limits: TenantLimits = principal.limits
        guard limits.requestsPerSecond > 0 || limits.bytesInFlight > 0 else { return nil }
        let name: String = principal.name
        let bytes = limits.bytesInFlight > 0 ? UInt64(count) : 0
        let (rate, now) = (Double(limits.requestsPerSecond), monotonicNanoseconds())
        let exceeded = usage.withLock { usage -> String? in
            if usage.count > Self.actorsMax {
                usage = usage.filter { $0.value.watches + $0.value.bytes > 0 }
            }
            var used = usage[name] ?? Usage()
            defer { usage[name] = used }
            if bytes > 0, used.bytes > 0, used.bytes + bytes > limits.bytesInFlight {
                return "\(limits.bytesInFlight) bytes in flight"
            }
            if rate > 0, !used.requests.take(perSecond: rate, burst: rate, nowNanoseconds: now) {
                return "\(limits.requestsPerSecond) requests per second"
            }
            used.bytes += bytes
            return nil
        }
        if let exceeded {
            throw .throttled("\(name) is at its limit of \(exceeded) on this member", isBrief: true)
        }
        return bytes > 0 ? Reservation(self, name, bytes: bytes) : nil
    }

    func watch(by principal: Principal) throws(AccessDenial) -> Reservation {
        let (name, limit) = (principal.name, principal.limits.watches)
        let isAllowed = usage.withLock { usage in
            guard limit == 0 || usage[name, default: Usage()].watches < limit else { return false }
            usage[name, default: Usage()].watches += 1
            return true
        }
        guard isAllowed else {
            throw .throttled("\(name) is at its limit of \(limit) watches on this member")
        }
        return Reservation(self, name, watches: 1)
    }
}
