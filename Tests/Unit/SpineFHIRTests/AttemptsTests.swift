import NIOHTTP1
import Primitives
import SpineFHIR
import Testing

@Suite struct AttemptsTests {
    private func attempts(_ repetition: Attempts.Repetition) -> Attempts {
        Attempts(repetition, from: 1, of: 2, backoff: Backoff(from: .zero, to: .zero))
    }

    private func failure(_ status: Int, _ headers: HTTPHeaders = [:]) -> Attempts.Failure {
        Attempts.Failure(status: status, headers: headers, isFacade: false)
    }

    @Test func everyEndpointIsTriedBeforeTheRequestedPause() {
        var read = attempts(.read)
        let first = read.failed(failure(429, ["Retry-After": "7"]))
        #expect("\(first)" == "sendAtOnce" && read.endpoint == 0)
        guard case .pause(let pause) = read.failed(failure(504)) else {
            Issue.record("no pause")
            return
        }
        #expect(pause == .seconds(7) && read.endpoint == 1 && !read.isInDoubt)
    }

    @Test(arguments: [
        (Attempts.Repetition.never, 504, "giveUp", true), (.never, 503, "sendAtOnce", false),
        (.guarded, 504, "sendAtOnce", true), (.guarded, 409, "giveUp", false),
    ])
    func aWriteInDoubtIsRepeatedOnlyIfThatIsHarmless(
        repetition: Attempts.Repetition, status: Int, step: String, isInDoubt: Bool
    ) {
        var write = attempts(repetition)
        let found = write.failed(failure(status))
        #expect("\(found)" == step && write.isInDoubt == isInDoubt)
    }
}
