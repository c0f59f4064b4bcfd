import NIOCore
import Testing

@testable import RPC

@Suite struct ResponsivenessCheckTests {
    private func at(_ milliseconds: Int64) -> NIODeadline {
        .uptimeNanoseconds(0) + .milliseconds(milliseconds)
    }

    private func connected() -> ResponsivenessCheck {
        var check = ResponsivenessCheck(quiet: .milliseconds(250), timeout: .seconds(8), now: at(0))
        _ = check.receivedFrames(now: at(0))
        return check
    }

    @Test func callsWaitForOnePingOnAQuietConnectionOnly() {
        var check = connected()
        let pings = [250, 251, 252].map { check.needsServer(now: at($0)) }
        #expect(pings == [false, true, false] && check.holdsCalls)
        let wereHeld = check.receivedFrames(now: at(260))
        #expect(wereHeld && !check.holdsCalls)
    }

    @Test func anEarlyFailureNeedsBothSuspicionAndAnOverduePing() {
        var check = connected()
        #expect(!check.hasFailed(isSuspected: true, now: at(60_000)))
        _ = check.needsServer(now: at(1_000))
        #expect(!check.hasFailed(isSuspected: true, now: at(1_499)))
        #expect(check.hasFailed(isSuspected: true, now: at(1_500)))
        #expect(!check.hasFailed(isSuspected: false, now: at(8_999)))
        #expect(check.hasFailed(isSuspected: false, now: at(9_000)))
    }
}
