import NIOCore
import NIOPosix
import Testing

@testable import RPC

@Suite struct UnreadAnswersTests {
    private let now = NIODeadline.uptimeNanoseconds(0) + .seconds(100)

    private func outbox(quietFor pause: TimeAmount) -> ConnectionOutbox {
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let outbox = ConnectionOutbox(queue: EventLoopQueue(eventLoop: eventLoop), peer: nil)
        outbox.lastTaken = now - pause
        return outbox
    }

    /// Closing a watcher whose client pauses would not help against one that fetches far more than there is room for.
    @Test func onlyWhatWaitsForThoseWhoHaveStoppedReadingIsTooMuch() {
        var settings = RPCServerSettings()
        settings.outboundBytesMax = 40
        settings.outboundPauseMax = .seconds(10)
        let answers = UnreadAnswers(settings)
        let reader = outbox(quietFor: .seconds(9))
        let watcher = outbox(quietFor: .seconds(90))
        let greedy = outbox(quietFor: .seconds(10))
        answers.set(1_000, of: reader)
        answers.set(10, of: watcher)
        answers.set(30, of: greedy)
        #expect(answers.toGiveUp(now: now).isEmpty)
        answers.set(31, of: greedy)
        let chosen = answers.toGiveUp(now: now)
        #expect(chosen.count == 1 && chosen.first === greedy)

        #expect(answers.bytes == 1_041)
        #expect(answers.bytesMost == 1_000)
        for outbox in [reader, watcher, greedy] { answers.set(0, of: outbox) }
        #expect(answers.bytes == 0)
    }
}
