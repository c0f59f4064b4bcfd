import FHIRDatabase
import Synchronization
import Testing

struct SharedPollerTests {
    private final class Polls: Sendable {
        let count = Atomic(0)
    }

    @Test func eachTaskWaitsForItsOwnCondition() async {
        let poller = SharedPoller(every: .microseconds(100))
        await withDiscardingTaskGroup { tasks in
            for wanted in 1...10 {
                tasks.addTask {
                    for _ in 0..<3 {
                        let polls = Polls()
                        await poller.wait {
                            polls.count.add(1, ordering: .relaxed).newValue >= wanted
                        }
                        let count = polls.count.load(ordering: .relaxed)
                        #expect(count == wanted)
                    }
                }
            }
        }
    }

    @Test func cancellationEndsAWaitAndTheNext() async {
        let poller = SharedPoller(every: .microseconds(100))
        let (polled, signal) = AsyncStream<Void>.makeStream()
        let task = Task {
            await poller.wait {
                signal.finish()
                return false
            }
            await poller.wait { false }
        }
        for await _ in polled {}
        task.cancel()
        await task.value
    }
}
