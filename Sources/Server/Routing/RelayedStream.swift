import NIOCore
import RPC
import Synchronization

/// Passes a client's requests on, and stops reading them while the other member does not take them. Until the first
/// response it keeps them, so that the call can go to another member.
final class RelayedStream: RPCStreamHandler {
    private static let unsentBytesMax = 1 << 20
    /// Beyond this the requests are no longer kept, and the client has to open a failed stream again.
    private static let keptBytesMax = 1 << 20
    /// What a message counts for besides its bytes, so that empty ones are bounded too.
    private static let messageOverheadBytes = 128

    private struct State {
        var upstream: RPCRequestWriter?
        /// Counts the members that have been tried.
        var attempt = 0
        /// nil once the call cannot go to another member.
        var kept: [ByteBuffer]? = []
        var keptBytes = 0
        var unsentBytes = 0
        var isHalfClosed = false
        var task: Task<Void, Never>?
    }

    private let relay: Relay
    private let writer: RPCStreamWriter
    private let state = Mutex(State())

    init(_ relay: Relay, _ writer: RPCStreamWriter) {
        self.relay = relay
        self.writer = writer
        let first = relay.members.first.flatMap(open)
        let task = Task { [self] in
            writer.finish(await copyResponses(beginningWith: first))
            // Requests that were never sent refer to this object.
            state.withLock { ($0.upstream, $0.kept) = (nil, nil) }
        }
        state.withLock { $0.task = task }
    }

    private func copyResponses(beginningWith first: RPCMessageStream?) async -> RPCStatus {
        var first = first
        return await relay.copyResponses(to: writer) { member in
            first.take() ?? open(member)
        } responded: {
            state.withLock { $0.kept = nil }
        }
    }

    /// nil if the requests are no longer kept.
    private func open(_ member: RPCClient) -> RPCMessageStream? {
        state.withLock { state in
            guard let kept = state.kept else { return nil }
            let (upstream, responses) = member.bidirectional(
                relay.call.path, metadata: relay.metadata, timeout: relay.timeout)
            (state.upstream, state.unsentBytes) = (upstream, 0)
            state.attempt += 1
            for message in kept { send(message, &state) }
            if state.isHalfClosed { upstream.finish() }
            return responses
        }
    }

    private static func bytes(of message: ByteBuffer) -> Int {
        message.readableBytes + messageOverheadBytes
    }

    private func send(_ message: ByteBuffer, _ state: inout State) {
        let (bytes, attempt) = (Self.bytes(of: message), state.attempt)
        state.unsentBytes += bytes
        state.upstream?.write(message) { [self] in sent(bytes, in: attempt) }
    }

    private func sent(_ bytes: Int, in attempt: Int) {
        let hasRoom = state.withLock { state in
            guard state.attempt == attempt else { return false }
            let wasFull = state.unsentBytes > Self.unsentBytesMax
            state.unsentBytes -= bytes
            return wasFull && state.unsentBytes <= Self.unsentBytesMax
        }
        // After `received`, which may be about to pause.
        if hasRoom { relay.call.eventLoop.execute { [self] in resumeUnlessFull() } }
    }

    private func resumeUnlessFull() {
        if state.withLock({ $0.unsentBytes <= Self.unsentBytesMax }) { writer.resumeReading() }
    }

    func received(message: ByteBuffer) {
        let isFull = state.withLock { state in
            state.keptBytes += Self.bytes(of: message)
            if state.keptBytes > Self.keptBytesMax { state.kept = nil }
            state.kept?.append(message)
            send(message, &state)
            return state.unsentBytes > Self.unsentBytesMax
        }
        if isFull { writer.pauseReading() }
    }

    func receivedHalfClose() {
        state.withLock { state in
            state.isHalfClosed = true
            state.upstream?.finish()
        }
    }

    func cancelled() { state.withLock { $0.task }?.cancel() }
}
