import NIOCore
import Testing

@testable import RPC

/// Keepalive, with time as an argument.
@Suite struct ConnectionLivenessTests {
    private let start = NIODeadline.uptimeNanoseconds(0)

    @Test func aQuietConnectionIsAskedThenGivenUp() {
        var liveness = ConnectionLiveness(
            interval: .seconds(10), timeout: .seconds(5), now: start)
        #expect(liveness.look(now: start + .seconds(9)) == .nothing)
        #expect(liveness.look(now: start + .seconds(10)) == .sendPing)
        #expect(liveness.look(now: start + .seconds(14)) == .nothing)
        #expect(liveness.look(now: start + .seconds(15)) == .giveUp)
    }

    @Test func anyFrameIsASignOfLife() {
        var liveness = ConnectionLiveness(
            interval: .seconds(10), timeout: .seconds(5), now: start)
        #expect(liveness.look(now: start + .seconds(10)) == .sendPing)
        liveness.heard()
        #expect(liveness.look(now: start + .seconds(15)) == .nothing)
        #expect(liveness.look(now: start + .seconds(24)) == .nothing)
        #expect(liveness.look(now: start + .seconds(25)) == .sendPing)
    }
}
