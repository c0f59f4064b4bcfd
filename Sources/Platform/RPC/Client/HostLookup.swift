import NIOCore
import NIOPosix

/// A host name could not be resolved.
package struct HostLookupError: Error, CustomStringConvertible {
    let host: String
    let reason: String

    package var description: String { "cannot resolve \(host): \(reason)" }
}

/// Name resolution as a step before connecting, with its own timeout.
///
/// `ClientBootstrap.connect(host:port:)` counts resolution against the connect timeout, so it never
/// connects while DNS is slower than that timeout.
package struct HostLookup: Sendable {
    private let query: SystemResolver.Query
    private let addresses: EventLoopPromise<[SocketAddress]>

    /// Starts the lookup. An IP address needs none.
    package init(host: String, port: Int, timeout: Duration, on loop: any EventLoop) {
        let query = SystemResolver.Query(host: host, port: port)
        let addresses = loop.makePromise(of: [SocketAddress].self)
        self.query = query
        self.addresses = addresses
        if let literal = try? SocketAddress(ipAddress: host, port: port) {
            addresses.succeed([literal])
            return
        }
        let ticket = SystemResolver.shared.resolve(query) { result in
            addresses.completeWith(result.mapError { $0 as any Error })
        }
        // The task fails when the loop shuts down. That ends the lookup too, and the resolver's
        // thread does not use the loop afterwards.
        let timer = loop.scheduleTask(in: timeout.timeAmount) {}
        timer.futureResult.whenComplete { _ in
            let reason = "no DNS response within \(timeout.components.seconds) s"
            addresses.fail(HostLookupError(host: host, reason: reason))
        }
        addresses.futureResult.whenComplete { _ in
            SystemResolver.shared.abandon(query, ticket: ticket)
            timer.cancel()
        }
    }

    /// Starts a query whose result a lookup that begins before it ends will share.
    static func prefetch(host: String, port: Int) {
        guard (try? SocketAddress(ipAddress: host, port: port)) == nil else { return }
        _ = SystemResolver.shared.resolve(SystemResolver.Query(host: host, port: port)) { _ in }
    }

    /// Calls `body` on the event loop if the lookup is still running after `delay`.
    func ifSlower(than delay: TimeAmount, _ body: @escaping @Sendable () -> Void) {
        let timer = addresses.futureResult.eventLoop.scheduleTask(in: delay) { body() }
        addresses.futureResult.whenComplete { _ in timer.cancel() }
    }

    /// The host's addresses, for a caller that does not connect.
    package var result: EventLoopFuture<[SocketAddress]> { addresses.futureResult }

    /// Fails the lookup unless it has ended.
    package func cancel() {
        addresses.fail(HostLookupError(host: query.host, reason: "the lookup was cancelled"))
    }

    /// Connects once the name is resolved; the bootstrap's connect timeout starts then. All addresses
    /// of the host are tried (RFC 8305).
    ///
    /// - Parameter bootstrap: called on the lookup's event loop, which the bootstrap must use too.
    package func connect(
        _ bootstrap: @escaping @Sendable () -> ClientBootstrap
    ) -> EventLoopFuture<any Channel> {
        let loop = addresses.futureResult.eventLoop
        return addresses.futureResult.flatMap { [query] found in
            bootstrap().resolver(ResolvedAddresses(addresses: found, loop: loop))
                .connect(host: query.host, port: query.port)
        }
    }
}

/// Gives a bootstrap the result of a finished lookup.
private struct ResolvedAddresses: Resolver, Sendable {
    let addresses: [SocketAddress]
    let loop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == .inet })
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == .inet6 })
    }

    func cancelQueries() {}
}
