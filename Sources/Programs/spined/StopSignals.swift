import Glibc
import UnixSignals

/// Delivers SIGTERM and SIGINT as a request to stop. SIGPIPE is ignored, so that a write to a closed connection
/// returns an error.
struct StopSignals {
    private let requests = AsyncStream.makeStream(of: Int32.self)

    /// SIGHUP never ends the process. With encryption, `EncryptionOptions` traps it later.
    static func ignoreHangup() { signal(SIGHUP, SIG_IGN) }

    init() async {
        signal(SIGPIPE, SIG_IGN)
        let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint)
        Task { [continuation = requests.continuation] in
            for await signal in signals { continuation.yield(signal.rawValue) }
        }
    }

    /// Requests a stop without a signal.
    var raise: @Sendable () -> Void {
        { [continuation = requests.continuation] in continuation.yield(0) }
    }

    /// Waits for the first request and runs `then`. The task's value is the signal, or 0 for `raise`.
    func first(then: @escaping @Sendable (Int32) async -> Void) -> Task<Int32, Never> {
        Task { [stream = requests.stream] in
            let signal = await stream.first { _ in true } ?? SIGTERM
            await then(signal)
            return signal
        }
    }

    /// Waits for a further request, for at most `limit`.
    func next(within limit: Duration) async {
        let timer = Task { [raise] in
            try await Task.sleep(for: limit)
            raise()
        }
        _ = await requests.stream.first { _ in true }
        timer.cancel()
    }
}
