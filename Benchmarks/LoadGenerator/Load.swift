import Glibc

/// Drives the clients of a load over their connections, on one thread.
///
/// Closed loop: each client sends its next request when the one before is answered. Open loop (`rate`): requests
/// are due at even times, whatever the server does, and latency counts from when a request was due, so that a
/// stall is seen by all whom it would have kept waiting. A request leaves up to a millisecond late.
final class Load {
    struct Settings {
        var operation: Operation
        var endpoints: [Endpoint]
        /// That all requests speak of; nil: the one that plain clients see.
        var keyspace: String?
        var token: String?
        var clients: Int
        var connections: Int
        /// Requests a second over all clients; 0: closed loop.
        var rate: Double
        /// Whether failed requests and lost connections are counted instead of ending the load.
        var survives: Bool
    }

    /// What a phase has measured.
    struct Figures {
        /// All that were answered, those after the end of the time among them.
        var operations = 0
        var operationsInTime = 0
        /// How soon those were refused for which the server had no room.
        var refusals = Histogram()
        /// All others that failed.
        var failures = 0
        var firstFailure: String?
        /// Requests without an answer at the end.
        var unanswered = 0
        /// The longest time without an answer that tells of success.
        var longestGap: UInt64 = 0
        /// How long there had been none at the end.
        var silenceAtEnd: UInt64 = 0
        var histograms = [Histogram](repeating: Histogram(), count: Method.allCases.count)
    }

    private struct Client {
        var connection: Int
        /// When its request was sent, or was due.
        var began: UInt64 = 0
        var method = Method.put
        var answerBytes = 0
        /// Of a lease's keep-alives, or a watch.
        var stream: UInt32 = 0
    }

    /// Answers have to come so soon after the end of a phase.
    private static let patience: UInt64 = 600_000_000_000
    /// The same where failures are survived: what has been lost with a server is never answered.
    private static let shortPatience: UInt64 = 1_000_000_000
    private static let leaseSeconds: UInt64 = 600

    private let settings: Settings
    private var requests: Requests
    private var connections: [Connection?] = []
    /// One for each connection; only those of pipelined operations are used.
    private var pipelines: [Pipeline]
    private var clients: [Client]
    private var idle: [Int] = []
    private var underWay = 0
    private var figures = Figures()
    private var deadline: UInt64 = 0
    private var isOver = false
    private var newestSuccess: UInt64 = 0
    /// Of `lease`: the numbers, by client.
    private var leases: [UInt64] = []

    init(_ settings: Settings, _ requests: Requests) throws {
        self.settings = settings
        self.requests = requests
        // A watch has one more client, the one that puts.
        let count = settings.clients + (settings.operation == .watch ? 1 : 0)
        clients = (0..<count).map { Client(connection: $0 % settings.connections) }
        pipelines = [Pipeline](repeating: Pipeline(), count: settings.connections)
        for number in 0..<settings.connections {
            connections.append(
                try Connection(
                    to: settings.endpoints[number % settings.endpoints.count],
                    keyspace: settings.keyspace, token: settings.token))
        }
        try pass(until: { self.connections.allSatisfy { $0?.hasSettings ?? false } }) { _ in }
        let streams =
            settings.operation.isPipelined ? 1 : (count - 1) / settings.connections + 1
        for connection in connections.compactMap(\.self) where connection.streamsMax < streams {
            throw LoadError(
                description:
                    "\(connection.endpoint) takes \(connection.streamsMax) calls on a connection and "
                    + "\(streams) are wanted: choose more --connections")
        }
        switch settings.operation {
        case .watch: try openWatches()
        case .lease: try openLeases()
        default: break
        }
    }

    /// Runs for a time, and until all requests are answered.
    func run(nanoseconds: UInt64) throws -> Figures {
        figures = Figures()
        isOver = false
        let start = monotonicNanoseconds()
        deadline = start + nanoseconds
        newestSuccess = start
        idle = Array(clients.indices.reversed())
        if settings.rate > 0 {
            try runOpenLoop(from: start)
        } else {
            try runClosedLoop()
        }
        figures.unanswered = underWay
        figures.silenceAtEnd = deadline - min(deadline, newestSuccess)
        figures.longestGap = max(figures.longestGap, figures.silenceAtEnd)
        return figures
    }

    private func runClosedLoop() throws {
        switch settings.operation {
        case .watch:
            putWatched()
        case .lease:
            for number in clients.indices { keepAlive(number, at: monotonicNanoseconds()) }
        default:
            while let number = idle.popLast(), issue(number, due: nil) {}
        }
        try pass(until: { self.underWay == 0 }) { reply in try self.answered(reply) }
    }

    private func runOpenLoop(from start: UInt64) throws {
        let interval = 1e9 / settings.rate
        var count = 0.0
        var due = start
        while true {
            let now = monotonicNanoseconds()
            while due <= min(now, deadline), let number = idle.popLast() {
                if connections[clients[number].connection] == nil { continue }
                _ = issue(number, due: due)
                count += 1
                due = start + UInt64(count * interval)
            }
            let isLate = settings.survives && now >= deadline + Self.shortPatience
            if now >= deadline, underWay == 0 || isLate { return }
            let next = idle.isEmpty ? deadline : min(due, deadline)
            try wait(atMost: next > now ? next - now : 1_000_000) { reply in
                try self.answered(reply)
            }
        }
    }

    // MARK: - Requests and answers

    /// Sends the next request of a client.
    ///
    /// - Parameter due: when it should have been sent; nil: now.
    /// - Returns: false when there is nothing more to send.
    private func issue(_ number: Int, due: UInt64?) -> Bool {
        guard let head = requests.next(for: number) else { return false }
        let place = clients[number].connection
        guard let connection = connections[place] else { return true }
        clients[number].began = due ?? monotonicNanoseconds()
        clients[number].method = head.method
        clients[number].answerBytes = head.answerBytes
        underWay += 1
        if settings.operation.isPipelined {
            pipelines[place].add(requests.message)
        } else {
            connection.call(head.method, for: number, message: requests.bytes)
        }
        return true
    }

    private func answered(_ reply: Connection.Reply) throws {
        let now = monotonicNanoseconds()
        let client = clients[reply.client]
        var failure = reply.failure
        if failure == nil {
            switch reply.messageBytes {
            case nil: failure = Failure(message: "the call ended without a message")
            case let bytes? where bytes < client.answerBytes:
                failure = Failure(
                    message:
                        "an answer of \(bytes) bytes where \(client.answerBytes) were expected")
            default: break
            }
        }
        underWay -= 1
        isOver = isOver || now >= deadline
        if let failure {
            guard settings.survives else {
                throw LoadError(description: "\(client.method.path): \(failure)")
            }
            if failure.isRefusal {
                figures.refusals.record(microseconds: (now - client.began) / 1000)
            } else {
                figures.failures += 1
                figures.firstFailure = figures.firstFailure ?? "\(failure)"
            }
        } else {
            succeeded(client, at: now)
        }
        switch settings.operation {
        case .watch:
            if underWay == 0, !isOver { putWatched() }
        case .lease:
            if !isOver { keepAlive(reply.client, at: now) }
        default:
            if settings.rate > 0 {
                idle.append(reply.client)
            } else if !isOver {
                _ = issue(reply.client, due: nil)
            }
        }
    }

    private func succeeded(_ client: Client, at now: UInt64) {
        figures.operations += 1
        if now <= deadline {
            figures.operationsInTime += 1
            figures.longestGap = max(figures.longestGap, now - newestSuccess)
            newestSuccess = now
        }
        figures.histograms[client.method.rawValue].record(
            microseconds: (now - client.began) / 1000)
    }

    // MARK: - Watches and leases

    private func openWatches() throws {
        requests.watch(0)
        try openStreams(.watch, count: settings.clients)
        clients[settings.clients].method = .put
    }

    private func openStreams(_ method: Method, count: Int) throws {
        var answers = 0
        for number in 0..<count {
            guard let connection = connections[clients[number].connection] else { continue }
            clients[number].method = method
            clients[number].stream = connection.call(
                method, for: number, message: requests.bytes, answers: .many)
        }
        try pass(until: { answers == count }) { reply in
            guard reply.messageBytes != nil else {
                throw LoadError(
                    description: reply.failure.map(\.description) ?? "a stream has ended")
            }
            answers += 1
        }
    }

    /// Puts the key that all watch. Each watcher's event is an answer, and so is that of the put.
    private func putWatched() {
        underWay += settings.clients
        let now = monotonicNanoseconds()
        for number in 0..<settings.clients { clients[number].began = now }
        _ = issue(settings.clients, due: nil)
    }

    private func openLeases() throws {
        // Numbers of their own in each run, since leases stay.
        let first = monotonicNanoseconds() & 0x3fff_ffff_ffff_ff00
        var granted = 0
        for number in clients.indices {
            requests.grant(lease: first + UInt64(number), seconds: Self.leaseSeconds)
            connections[clients[number].connection]?.call(
                .grantLease, for: number, message: requests.bytes)
        }
        try pass(until: { granted == self.clients.count }) { reply in
            if let failure = reply.failure { throw LoadError(description: "\(failure)") }
            granted += 1
        }
        leases = clients.indices.map { first + UInt64($0) }
        requests.keepAlive(lease: first)
        try openStreams(.keepLease, count: clients.count)
    }

    private func keepAlive(_ number: Int, at now: UInt64) {
        clients[number].began = now
        underWay += 1
        requests.keepAlive(lease: leases[number])
        connections[clients[number].connection]?.send(
            requests.bytes, on: clients[number].stream)
    }

    // MARK: - Waiting

    private func pass(
        until isDone: () -> Bool, _ take: (Connection.Reply) throws -> Void
    ) throws {
        let last = max(deadline, monotonicNanoseconds()) + Self.patience
        while !isDone() {
            guard monotonicNanoseconds() < last else {
                throw LoadError(description: "\(underWay) requests are not answered")
            }
            try wait(atMost: 1_000_000_000, take)
        }
    }

    /// Writes what is to be written, waits for sockets, and reads. The time is rounded up to milliseconds.
    private func wait(
        atMost nanoseconds: UInt64, _ take: (Connection.Reply) throws -> Void
    ) throws {
        for number in connections.indices { try surviving(number) { try flush($0, number) } }
        var sockets = connections.map { connection in
            pollfd(
                fd: connection?.descriptor ?? -1,
                events: Int16(POLLIN) | (connection?.hasOutput == true ? Int16(POLLOUT) : 0),
                revents: 0)
        }
        let milliseconds = Int32((nanoseconds + 999_999) / 1_000_000)
        guard poll(&sockets, nfds_t(sockets.count), milliseconds) >= 0 || errno == EINTR else {
            throw LoadError(description: "poll: \(String(cString: strerror(errno)))")
        }
        for number in sockets.indices where sockets[number].revents != 0 {
            try surviving(number) { connection in
                try connection.receive()
                for reply in connection.replies { try take(reply) }
                try flush(connection, number)
            }
        }
    }

    private func flush(_ connection: Connection, _ number: Int) throws {
        pipelines[number].send(over: connection)
        try connection.flush()
    }

    /// Does something with a connection, which is given up when that fails and the load is to survive it.
    private func surviving(_ number: Int, _ body: (Connection) throws -> Void) throws {
        guard let connection = connections[number] else { return }
        do {
            try body(connection)
        } catch {
            guard settings.survives else { throw error }
            figures.firstFailure = figures.firstFailure ?? "\(error)"
            connections[number] = nil
            guard connections.contains(where: { $0 != nil }) else { throw error }
        }
    }
}

func monotonicNanoseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}
