import Glibc
import NIOCore
import NIOPosix
import Synchronization

/// What decides and acts in turns, one at a time, each on the thread that `Turns` gives it to.
protocol TurnTaking<Event>: AnyObject {
    associatedtype Event: Sendable

    /// Takes what has come, which may be nothing, and does what is due. Must not block: the thread may be an
    /// event loop's.
    func take(_ events: [Event])
    /// Nanoseconds of CLOCK_MONOTONIC at which a turn is due, whether anything comes or not. Each turn may move it,
    /// to an earlier time too.
    var nextTick: UInt64 { get }
    /// The next turns are for the thread that does nothing else.
    var isBusy: Bool { get }
    /// There are no more turns.
    func stop()
}

/// Has the thread that brings an event take the turn for it: where little happens, to wake another costs more
/// than most turns do (docs/decisions/0014-who-brings-an-event-takes-the-turn.md). A thread that does nothing
/// else (`run`) takes the turns that are due by the clock, and all while much happens.
///
/// Invariants:
/// 1. Only who holds `turn` takes from `mailbox` and touches `taker`: there is one turn at a time, and events
///    are taken in the order in which they were posted.
/// 2. Who has let go of `turn` looks at `mailbox` again, or wakes `run` to do so. So who has posted an event and
///    then finds `turn` held may go. The mailbox's mutex orders that post and that look: either the look finds the
///    event, or `turn` was let go before the post, and who holds it now has yet to look.
/// 3. Nobody but `run` waits for `turn`. What a turn calls may post and `take`: it finds `turn` held.
/// 4. `run` sleeps until the turn that the latest one has called for, whoever took that. Each tells `mailbox` so
///    before it lets go of `turn`, hence in the order of the turns. The mailbox's mutex orders that and `run`'s
///    falling asleep: either `run` sees the new time, or it sleeps already, and is woken if the time is earlier than
///    the one it sleeps for.
final class Turns<Event: Sendable>: @unchecked Sendable {
    /// Events that a thread with other duties takes in one turn; more are left to `run`.
    private static var eventsMax: Int { 32 }
    /// Turns that it takes one after the other, while others bring more.
    private static var turnsMax: Int { 4 }

    // @unchecked: `taker` is only touched with `turn` held.
    private let turn = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private var taker: (any TurnTaking<Event>)?
    private let mailbox: Mailbox<Event>
    /// As the latest turn has left it.
    private let isBusy = Atomic(false)

    /// - Parameter mailbox: nobody else takes from it. What is posted to it directly wakes `run`.
    init(mailbox: Mailbox<Event>) {
        self.mailbox = mailbox
        pthread_mutex_init(turn, nil)
    }

    deinit {
        pthread_mutex_destroy(turn)
        turn.deallocate()
    }

    /// Any thread. An event loop takes the turn itself, once it has read from all sockets that were ready: what
    /// they bring shares it.
    ///
    /// - Returns: as `Mailbox.post(together:)`.
    func post(together new: [Event]) -> Bool {
        if isBusy.load(ordering: .relaxed) { return mailbox.post(together: new) }
        guard let loop = MultiThreadedEventLoopGroup.currentEventLoop else {
            // The mailbox wakes nobody where something waits already: perhaps for an event loop that is long in
            // coming round.
            defer { mailbox.wake() }
            return mailbox.post(together: new)
        }
        guard mailbox.post(together: new, silently: true) else { return false }
        // Behind the events of its sockets, as everything that a loop is given to do. All but the first find
        // nothing left.
        loop.execute { [self] in take() }
        return true
    }

    func post(_ event: Event) -> Bool { post(together: [event]) }

    /// Sees to it that what has been posted is taken, here if that is soon done. Any thread, with no lock held;
    /// never waits.
    func take() {
        for _ in 0..<Self.turnsMax {
            let waiting = mailbox.count
            if waiting == 0 { return }
            if waiting > Self.eventsMax || isBusy.load(ordering: .relaxed) { break }
            guard pthread_mutex_trylock(turn) == 0 else { return }
            takeTurn()
            pthread_mutex_unlock(turn)
        }
        mailbox.wake()
    }

    /// The thread's body: returns once the mailbox is closed and empty.
    ///
    /// - Parameter tick: see `Mailbox.waitUntilDue`.
    func run(_ taker: any TurnTaking<Event>, tick: UInt64 = .max) {
        // At once, and here: how long turns are is known after the first.
        withTurn {
            self.taker = taker
            takeTurn()
        }
        while mailbox.waitUntilDue(tick: tick) { withTurn(takeTurn) }
        withTurn {
            taker.stop()
            self.taker = nil
        }
    }

    private func withTurn(_ body: () -> Void) {
        pthread_mutex_lock(turn)
        defer { pthread_mutex_unlock(turn) }
        body()
    }

    /// With `turn` held.
    private func takeTurn() {
        // Before the thread has come, and after it has gone.
        guard let taker else { return }
        taker.take(mailbox.takeAll())
        isBusy.store(taker.isBusy, ordering: .relaxed)
        mailbox.setDue(at: taker.nextTick)
    }
}
