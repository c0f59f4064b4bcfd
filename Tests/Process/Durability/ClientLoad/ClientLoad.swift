import ArgumentParser
import Foundation
import SpineClient
import Synchronization

/// A service as `replacement_test.py` needs one: tasks that write through one session, and read back what
/// they wrote, until standard input ends. No error is overlooked, and no answer taken for right.
@main
struct ClientLoad: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "clientload",
        abstract:
            "Writes and reads through SpineClient until its input ends, and tells what is wrong.")

    @Option(help: "HOST:PORT,…")
    var endpoints: String
    @Option(help: "Tasks, each with one request under way.")
    var tasks = 16
    @Option(help: "Bytes of a value.")
    var valueBytes = 500

    private struct Figures: Codable, Sendable {
        /// Of each second since the start: writes acknowledged, and the slowest request in milliseconds.
        var writes: [Int] = []
        var slowest: [Double] = []
        var reads = 0
        var wrong: [String] = []
    }

    private final class Shared: Sendable {
        let figures = Mutex(Figures())
        let hasEnded = Atomic(false)
    }

    func run() async throws {
        let client = try SpineClient(endpoints: endpoints.split(separator: ",").map(String.init))
        let session = try await client.openSession()
        let state = Shared()
        let filling = Array(repeating: UInt8(ascii: "."), count: valueBytes)
        // Before anybody reads: `fflush` would wait for the end of the input, which the reader has locked.
        print("ready")
        fflush(nil)
        // Reading waits, and tasks share few threads.
        Thread.detachNewThread {
            while readLine() != nil {}
            state.hasEnded.store(true, ordering: .relaxed)
        }
        let begun = ContinuousClock.now
        @Sendable func note(_ write: Bool, since start: ContinuousClock.Instant) {
            let now = ContinuousClock.now
            let second = Int((now - begun) / .seconds(1))
            state.figures.withLock { figures in
                while figures.writes.count <= second {
                    figures.writes.append(0)
                    figures.slowest.append(0)
                }
                if write { figures.writes[second] += 1 } else { figures.reads += 1 }
                figures.slowest[second] = max(
                    figures.slowest[second], (now - start) / .milliseconds(1))
            }
        }
        await withTaskGroup(of: Void.self) { group in
            for task in 0..<tasks {
                group.addTask {
                    let key = Array("load/\(task)".utf8)
                    var number = 0
                    while !state.hasEnded.load(ordering: .relaxed) {
                        number += 1
                        let value = Array("\(number) ".utf8) + filling
                        do {
                            var start = ContinuousClock.now
                            guard case .written = try await session.put(key, value) else {
                                throw Wrong("write \(number) of task \(task) met a conflict")
                            }
                            note(true, since: start)
                            start = .now
                            let found = try await client.record(key)
                            note(false, since: start)
                            let version = found?.keyValue.version ?? 0
                            guard found?.value == value, version == number else {
                                throw Wrong(
                                    "task \(task) wrote \(number) and read version \(version)")
                            }
                        } catch {
                            let after = ContinuousClock.now - begun
                            state.figures.withLock { $0.wrong.append("after \(after): \(error)") }
                            if error is Wrong { return }
                        }
                    }
                }
            }
        }
        await session.close()
        await client.close()
        let encoded = try JSONEncoder().encode(state.figures.withLock(\.self))
        print(String(decoding: encoded, as: UTF8.self))
    }

    private struct Wrong: Error, CustomStringConvertible {
        let description: String
        init(_ description: String) { self.description = description }
    }
}
