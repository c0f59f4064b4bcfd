import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits

/// Runs the `StartQueue` of one event loop. It is used on that loop only.
final class RequestStarter: @unchecked Sendable {
    typealias Request = SocketConnection
    typealias Queue = StartQueue<Request>

    /// What the transport holds for a request, beside its head and the start of its body.
    private static let requestBytes: Int = 4 << 10
    private static let unaskedBodyBytesMax: Int = 64 << 10
    /// NIO looks at its sockets only when no task is ready, so a turn waits for the other tasks, and then for a timer.
    private static let pause: TimeAmount = .microseconds(25)
    /// While no request may start, turns only look for late requests and the end of the period.
    private static let idlePause: TimeAmount = .milliseconds(5)
    /// Other threads may add tasks without end.
    private static let postponementsMax: Int = 100

    let loop: any EventLoop
    let tasks: TaskPool
    private let memory: MemoryReservation
    private let waiting: FHIRMetrics.Count
    /// A nil ticket refuses the request.
    private let start: (Request, Queue.Ticket?, RequestStarter) -> Void
    private var queue: Queue
    private var idleTimer: Scheduled<Void>?
    private var isTurnDue: Bool = false

    init(
        on loop: any EventLoop, bytesMax: Int, in budget: MemoryBudget, waiting: FHIRMetrics.Count,
        start: @escaping (Request, Queue.Ticket?, RequestStarter) -> Void
    ) {
        (self.loop, self.waiting, self.start) = (loop, waiting, start)
        tasks = TaskPool(on: loop)
        memory = MemoryReservation(.processing, in: budget)
        queue = Queue(bytesMax: bytesMax)
    }

    func arrived(_ request: Request) {
        if let ticket = queue.startIfQuiet() { return start(request, ticket, self) }
        let head: ServerRequest = request.exchange.request
        let body: Int =
            head.method == "GET" ? 0 : head.headers[.contentLength].flatMap { Int($0) } ?? .max
        let bytes: Int = head.headers.fields.reduce(head.target.utf8.count) {
            $0 + $1.value.utf8.count
        }
        // Nobody has been authenticated yet. The end of a token is its signature, which tells the callers of one host apart.
        let token: Substring = head.headers[.authorization]?.suffix(16) ?? ""
        switch queue.arrived(
            request, bytes: Self.requestBytes + bytes + min(max(0, body), Self.unaskedBodyBytesMax),
            from: (request.peer?.ipAddress ?? "") + token, now: NIODeadline.now().uptimeNanoseconds)
        {
        case .start(let request, let ticket): start(request, ticket, self)
        case .refuse(let request): start(request, nil, self)
        case nil:
            waiting.add()
            scheduleTurn()
        }
    }

    /// Any thread may call it.
    func finished(_ ticket: Queue.Ticket, wasRefused: Bool) {
        guard loop.inEventLoop else {
            return loop.execute { self.finished(ticket, wasRefused: wasRefused) }
        }
        queue.finished(ticket, wasRefused: wasRefused)
        if !queue.isEmpty { scheduleTurn() }
    }

    private func scheduleTurn(isIdle: Bool? = nil) {
        guard !isTurnDue else { return }
        if isIdle ?? !queue.isReady {
            guard idleTimer == nil else { return }
            idleTimer = loop.scheduleTask(in: Self.idlePause) { [self] in
                idleTimer = nil
                scheduleTurn(isIdle: false)
            }
        } else {
            idleTimer.take()?.cancel()
            isTurnDue = true
            awaitOtherTasks(postponements: 0)
        }
    }

    /// A task that runs at once has found no other in the loop's queue.
    private func awaitOtherTasks(postponements: Int) {
        let late: NIODeadline = .now() + Self.pause
        loop.execute { [self] in
            if .now() > late, postponements < Self.postponementsMax {
                return awaitOtherTasks(postponements: postponements + 1)
            }
            loop.scheduleTask(in: Self.pause) { [self] in
                isTurnDue = false
                takeTurn()
            }
        }
    }

    private func takeTurn() {
        let steps: [Queue.Step] = queue.turn(now: NIODeadline.now().uptimeNanoseconds)
        waiting.add(-steps.count)
        memory.forceResize(to: queue.bytes)
        for step in steps {
            switch step {
            case .start(let request, let ticket) where request.exchange.isAbandoned:
                queue.finished(ticket, wasRefused: false)
                start(request, nil, self)
            case .start(let request, let ticket): start(request, ticket, self)
            case .refuse(let request): start(request, nil, self)
            }
        }
        if !queue.isEmpty { scheduleTurn(isIdle: steps.isEmpty) }
    }
}
