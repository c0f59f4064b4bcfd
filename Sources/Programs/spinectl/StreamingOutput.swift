import Foundation
import OperatorTools
import UnixSignals

/// Unbuffered standard output, for the verbs that print until they are stopped.
struct StreamingOutput {
    private let options: OutputOptions

    /// Runs `body` until it returns, SIGINT or SIGTERM arrives, or the reader closes standard output. None of these
    /// is an error.
    static func run(
        _ options: OutputOptions, _ body: @escaping @Sendable (StreamingOutput) async throws -> Void
    ) async throws {
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask {
                do { try await body(StreamingOutput(options: options)) } catch is ReaderClosed {}
            }
            tasks.addTask { for await _ in signals { return } }
            // Without this, `watch | head -1` would last until the next event.
            tasks.addTask {
                while !StandardStreams.isOutputClosed {
                    try await Task.sleep(for: .milliseconds(200))
                }
            }
            defer { tasks.cancelAll() }
            try await tasks.next()
        }
    }

    /// Prints one line. It never blocks in `write`, so a signal ends the verb even if the reader has stalled.
    func print(row: [String], json: some Encodable) async throws {
        let text = try options.text(columns: [], rows: [row], json: json, inSnakeCase: true)
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            while !StandardStreams.isOutputReady(for: POLLOUT) {
                try await Task.sleep(for: .milliseconds(5))
            }
            // A writable pipe has space for PIPE_BUF bytes.
            let count = rest.prefix(Int(PIPE_BUF)).withUnsafeBytes {
                write(STDOUT_FILENO, $0.baseAddress, $0.count)
            }
            guard count < 0 else {
                rest = rest.dropFirst(count)
                continue
            }
            switch errno {
            case EINTR, EAGAIN: continue
            case EPIPE: throw ReaderClosed()
            case let code:
                throw OperatorError(
                    "cannot write to standard output: \(String(cString: strerror(code)))")
            }
        }
    }

    private struct ReaderClosed: Error {}
}
