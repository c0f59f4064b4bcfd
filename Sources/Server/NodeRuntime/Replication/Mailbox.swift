import Glibc
import Threading

/// A bounded queue into a thread of our own: many post, one takes all that has come. Taking in
/// batches is what lets one sync, one engine write and one wake-up serve many requests.
final class Mailbox<Element: Sendable>: @unchecked Sendable {
    // @unchecked: what varies is only touched with `mutex` held.
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    private var elements: [Element] = []
    /// Elements before it have been taken one by one.
    private var head = 0
    private var isClosed = false
    /// When `waitUntilDue` ends though nothing comes.
    private var due = UInt64.max
    /// Until when a thread sleeps in `waitUntilDue`; 0: none does.
    private var sleepsUntil: UInt64 = 0
    /// `due` has moved to an earlier time since the last such sleep began.
    private var hasDueAdvanced = false
    /// Elements that may wait; `post` refuses beyond it.
    let capacity: Int

    /// Threads take from it one by one (`takeOne`).
    private let sharedByTakers: Bool

    init(capacity: Int, sharedByTakers: Bool = false) {
        self.capacity = capacity
        self.sharedByTakers = sharedByTakers
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(condition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    /// False when the mailbox is full or closed: the element was not taken.
    func post(_ element: Element) -> Bool { add(element, upTo: capacity) }

    /// All of them, next to each other, or none: whoever empties the mailbox takes them together. Not for
    /// mailboxes that threads take from one by one.
    ///
    /// - Parameter silently: as in `postSilently`.
    func post(together new: [Element], silently: Bool = false) -> Bool {
        precondition(!sharedByTakers, "one signal wakes one taker of \(new.count) elements")
        if new.isEmpty { return true }
        pthread_mutex_lock(mutex)
        let isAccepted = !isClosed && elements.count - head + new.count <= capacity
        let isAwaited = isAccepted && elements.isEmpty && !silently
        if isAccepted {
            if elements.capacity == 0 { elements = new } else { elements.append(contentsOf: new) }
        }
        pthread_mutex_unlock(mutex)
        if isAwaited { wake() }
        return isAccepted
    }

    private func add(_ element: Element, upTo limit: Int) -> Bool {
        pthread_mutex_lock(mutex)
        let isAccepted = !isClosed && elements.count - head < limit
        if isAccepted { elements.append(element) }
        // A thread that empties the mailbox needs one signal; threads that take one by one need one
        // each, and a signal that nobody waits for costs nothing.
        let isAwaited = isAccepted && (sharedByTakers || elements.count == 1)
        pthread_mutex_unlock(mutex)
        if isAwaited { wake() }
        return isAccepted
    }

    /// Without `mutex`: a taker that ran at once would find it held, and sleep again.
    func wake() { pthread_cond_signal(condition) }

    /// For what must not be refused because the node's own bookkeeping waits for it (an answer of
    /// storage, a tick): beyond the capacity, which bounds requests. False only when closed.
    @discardableResult
    func postRegardless(_ element: Element) -> Bool { add(element, upTo: .max) }

    /// As `postRegardless`, but wakes nobody. `wake`, or `Turns.take`, must follow soon: what others post
    /// meanwhile waits for it, too. Not for mailboxes that threads take from one by one.
    func postSilently(_ element: Element) {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        if !isClosed { elements.append(element) }
    }

    var hasClosed: Bool {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return isClosed
    }

    var count: Int {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return elements.count - head
    }

    /// Takes everything that waits, in order; waits for the first element until the deadline.
    ///
    /// - Parameter deadline: nanoseconds of CLOCK_MONOTONIC; nil waits for ever.
    /// - Returns: false when the mailbox is closed and empty. An empty `batch` with true: the
    ///   deadline passed.
    func take(into batch: inout [Element], until deadline: UInt64?) -> Bool {
        batch.removeAll(keepingCapacity: true)
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        waitForElements(until: deadline)
        if elements.isEmpty { return !isClosed }
        swap(&batch, &elements)
        return true
    }

    /// Everything that waits, in order. Does not wait itself: a second waiter could take the signal that is meant
    /// for the first.
    func takeAll() -> [Element] {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        var taken: [Element] = []
        swap(&taken, &elements)
        return taken
    }

    /// Waits for the first element until the time that `setDue` has said last, be it meanwhile, and leaves
    /// everything where it is. For one thread.
    ///
    /// - Parameter tick: the nanoseconds between two times that can be due. While the time keeps moving, the thread
    ///   looks at it once in each tick, which is cheaper than being woken for each move.
    /// - Returns: false when the mailbox is closed and empty.
    func waitUntilDue(tick: UInt64) -> Bool {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        while elements.isEmpty && !isClosed {
            sleepsUntil = due
            let now: UInt64 = monotonicNanoseconds()
            if hasDueAdvanced, due > now { sleepsUntil -= (due - now - 1) / tick * tick }
            hasDueAdvanced = false
            if sleep(until: sleepsUntil), due <= sleepsUntil { break }
        }
        sleepsUntil = 0
        return !elements.isEmpty || !isClosed
    }

    /// Wakes who waits until it is due only if that would be too late.
    ///
    /// - Parameter time: nanoseconds of CLOCK_MONOTONIC.
    func setDue(at time: UInt64) {
        pthread_mutex_lock(mutex)
        if time < due { hasDueAdvanced = true }
        due = time
        let isTooLate = sleepsUntil > time
        pthread_mutex_unlock(mutex)
        if isTooLate { wake() }
    }

    /// With `mutex` held.
    private func waitForElements(until deadline: UInt64?) {
        while elements.isEmpty && !isClosed {
            guard let deadline else {
                pthread_cond_wait(condition, mutex)
                continue
            }
            if sleep(until: deadline) { return }
        }
    }

    /// With `mutex` held, which others may have while this thread sleeps.
    ///
    /// - Returns: whether the time has come; otherwise there was a signal, or nothing at all.
    private func sleep(until time: UInt64) -> Bool {
        var end = timespec(
            tv_sec: Int(time / 1_000_000_000), tv_nsec: Int(time % 1_000_000_000))
        return pthread_cond_timedwait(condition, mutex, &end) == ETIMEDOUT
    }

    /// The first element, waiting for it; nil when the mailbox is closed and empty. For threads
    /// that share a mailbox. Not to be mixed with `take`, which empties it.
    func takeOne() -> Element? {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        while head == elements.count && !isClosed { pthread_cond_wait(condition, mutex) }
        guard head < elements.count else { return nil }
        let element = elements[head]
        head += 1
        if head == elements.count {
            elements.removeAll(keepingCapacity: true)
            head = 0
        } else if head >= 1024 {
            elements.removeFirst(head)
            head = 0
        }
        return element
    }

    /// What is queued is still taken; nothing more is accepted.
    func close() {
        pthread_mutex_lock(mutex)
        isClosed = true
        pthread_cond_broadcast(condition)
        pthread_mutex_unlock(mutex)
    }
}
