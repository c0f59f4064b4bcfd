import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import OperatorTools
import Primitives
import RecoveryTools

/// The files of one recovery (docs/formats/recovery-plan.md).
struct RecoveryDirectory: ParsableArguments {
    enum File: String {
        case plan = "plan.json"
        case approval = "approval.txt"
        case progress = "progress.json"
        case log = "log.txt"
        case report = "report.json"
        case page = "report.html"
        case kept = "kept.json"
        case impact, review
    }

    private static let fileBytesMax = 16 << 20

    @Argument(help: ArgumentHelp("The directory of this recovery.", valueName: "dir"))
    var path: String

    func validate() throws {
        guard !path.isEmpty else { throw ValidationError("the directory's name is empty") }
    }

    subscript(file: File) -> String { "\(path)/\(file.rawValue)" }

    func has(_ file: File) -> Bool { FileManager.default.fileExists(atPath: self[file]) }

    func read(_ file: File) throws -> Bytes {
        try readFile(self[file], for: "recover", limit: Self.fileBytesMax) { $0 }
    }

    func write(_ bytes: Bytes, to file: File) throws { try PrivateFile.replace(self[file], bytes) }

    func save(_ value: some Encodable, as file: File) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes, .prettyPrinted]
        try write(Bytes(try encoder.encode(value)) + [0x0A], to: file)
    }

    func plan() throws -> RecoveryPlan {
        try RecoveryPlan(parsing: try read(.plan), named: self[.plan])
    }

    /// nil before the first run.
    func progress(of plan: RecoveryPlan) throws -> RecoveryReport? {
        guard has(.progress) else { return nil }
        let progress = try RecoveryReport(decoding: try read(.progress), named: self[.progress])
        guard try Set([plan.hash(), progress.plan.hash(), progress.planSha256]).count == 1 else {
            throw BackupProblem(
                .altered, object: self[.plan],
                "the plan has changed since its run began; put the original back")
        }
        return progress
    }

    func impactHash() throws -> String {
        let file = try FileHandle(forReadingFrom: URL(fileURLWithPath: "\(self[.impact])/all.csv"))
        defer { try? file.close() }
        let hasher = try RunningSHA256()
        while let piece = try file.read(upToCount: 1 << 20), !piece.isEmpty {
            try hasher.update(Bytes(piece))
        }
        return Hex.encode(try hasher.finish())
    }

    func checkImpact(of plan: RecoveryPlan) throws {
        guard (try? impactHash()) == plan.impactSha256 else {
            throw BackupProblem(
                .altered, object: "\(self[.impact])/all.csv",
                "missing, or changed since the plan was made; put the original back, or make the plan again"
            )
        }
    }

    /// Keeps other processes out until `body` ends, and copies its messages to the log.
    func exclusively(_ body: () async throws -> Void) async throws {
        let log = open(self[.log], O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
        guard log >= 0 else {
            throw refusal("cannot write \(self[.log]): \(String(cString: strerror(errno)))")
        }
        let handle = FileHandle(fileDescriptor: log, closeOnDealloc: true)
        guard flock(log, LOCK_EX | LOCK_NB) == 0 else {
            throw refusal("cannot lock \(path): another `spinectl recover` may be using it")
        }
        try await Subcommand.$log.withValue(.init(handle)) { try await reportingFailures(body) }
    }
}
