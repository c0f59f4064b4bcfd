import NIOCore
import Synchronization

/// Bytes of answers that wait for the clients of one server, over all its connections. Any thread.
final class UnreadAnswers: Sendable {
    private struct Share {
        var outbox: ConnectionOutbox
        var bytes: Int
    }

    private struct State {
        /// The sum of the shares.
        var bytes = 0
        /// Of connections for which something waits.
        var shares: [ObjectIdentifier: Share] = [:]
    }

    private let bytesMax: Int
    private let pauseMax: TimeAmount
    private let state = Mutex(State())

    init(_ settings: RPCServerSettings) {
        bytesMax = settings.outboundBytesMax
        pauseMax = settings.outboundPauseMax.timeAmount
    }

    var bytes: Int { state.withLock { $0.bytes } }

    /// Of the connection with the most.
    var bytesMost: Int { state.withLock { $0.shares.values.map(\.bytes).max() ?? 0 } }

    /// So many bytes wait for a connection from now on.
    func set(_ bytes: Int, of outbox: ConnectionOutbox) {
        state.withLock { state in
            let id = ObjectIdentifier(outbox)
            state.bytes += bytes - (state.shares[id]?.bytes ?? 0)
            state.shares[id] = bytes > 0 ? Share(outbox: outbox, bytes: bytes) : nil
        }
    }

    /// Whose connections are to be closed, since too much waits for clients that have stopped reading: those with
    /// the most, until it is not too much. What waits for clients that read, however slowly, closes none.
    func toGiveUp(now: NIODeadline) -> [ConnectionOutbox] {
        let stopped = state.withLock { state in
            state.bytes > bytesMax
                ? state.shares.values.filter { now - $0.outbox.lastTaken >= pauseMax } : []
        }
        var left = stopped.reduce(0) { $0 + $1.bytes }
        var chosen: [ConnectionOutbox] = []
        for share in stopped.sorted(by: { $0.bytes > $1.bytes }) where left > bytesMax {
            left -= share.bytes
            chosen.append(share.outbox)
        }
        return chosen
    }
}
