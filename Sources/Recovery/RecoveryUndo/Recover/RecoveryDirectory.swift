import BackupRepository
import Cryptography
import Foundation
import OperatorTools
import Primitives
import RecoveryRepository

/// The files of one recovery (docs/formats/recovery-plan.md).
package struct RecoveryDirectory: Sendable {
    package enum File: String {
        case plan = "plan.json"
        case approval = "approval.txt"
        case clusterApproval = "cluster-approval.txt"
        case progress = "progress.json"
        case log = "log.txt"
        case report = "report.json"
        case page = "report.html"
        case kept = "kept.json"
        case planPage = "plan.html"
        case currentPage = "current.html"
        case forecast = "forecast.csv"
        case differences = "differences.csv"
        case currentDifferences = "current.csv"
        case revertList = "revert.list"
        case replayList = "replay.list"
        case mergesList = "merges.list"
        case conflictsList = "conflicts.list"
        case acceptedList = "accepted.list"
        case worklist = "worklist.json"
        case worklistTable = "worklist.csv"
        case elements = "impact/elements.csv"
        case impact, review
    }

    private static let fileBytesMax = 16 << 20

    package let path: String

    package init(_ path: String) { self.path = path }

    package subscript(file: File) -> String { "\(path)/\(file.rawValue)" }

    package func has(_ file: File) -> Bool { FileManager.default.fileExists(atPath: self[file]) }

    package func read(_ file: File) throws -> Bytes {
        let descriptor = open(self[file], O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw Workspace.failure("read", self[file]) }
        let handle = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
        let bytes = Bytes(try handle.read(upToCount: Self.fileBytesMax + 1) ?? Data())
        guard bytes.count <= Self.fileBytesMax else {
            throw BackupProblem(.refused, "\(self[file]) is larger than \(Self.fileBytesMax) bytes")
        }
        return bytes
    }

    package func write(_ bytes: Bytes, to file: File) throws {
        try PrivateFile.replace(self[file], bytes)
    }

    package func save(_ value: some Encodable, as file: File) throws {
        let encoder = JSONEncoder()
        // This file is the output of `backup revert`.
        if file == .kept { encoder.keyEncodingStrategy = .convertToSnakeCase }
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes, .prettyPrinted]
        try write(Bytes(try encoder.encode(value)) + [0x0A], to: file)
    }

    package func plan() throws -> RecoveryPlan {
        try RecoveryPlan(parsing: try read(.plan), named: self[.plan])
    }

    /// nil before the first run.
    package func progress(of plan: RecoveryPlan) throws -> RecoveryReport? {
        guard has(.progress) else { return nil }
        let progress = try RecoveryReport(decoding: try read(.progress), named: self[.progress])
        guard try Set([plan.hash(), progress.plan.hash(), progress.planSha256]).count == 1 else {
            throw BackupProblem(
                .altered, object: self[.plan],
                "the plan has changed since its run began; put the original back")
        }
        // A run continues by their number, so it would otherwise skip a step.
        guard plan.steps.starts(with: progress.steps.map(\.step)) else {
            throw BackupProblem(
                .altered, object: self[.progress],
                "its steps are not the first ones of the plan; put the original back")
        }
        return progress
    }

    package func impactHash() throws -> String {
        let hasher = try RunningSHA256()
        for path in ["\(self[.impact])/all.csv"] + (has(.elements) ? [self[.elements]] : []) {
            let file = try FileHandle(forReadingFrom: URL(fileURLWithPath: path))
            defer { try? file.close() }
            while let piece = try file.read(upToCount: 1 << 20), !piece.isEmpty {
                try hasher.update(Bytes(piece))
            }
        }
        return Hex.encode(try hasher.finish())
    }

    package func checkImpact(of plan: RecoveryPlan) throws {
        guard (try? impactHash()) == plan.impactSha256 else {
            throw BackupProblem(
                .altered,
                object: "\(self[.impact])/all.csv"
                    + (plan.corrections == nil ? "" : " or elements.csv"),
                "missing, or changed since the plan was made; put the original back, or make the plan again"
            )
        }
    }

    /// Keeps other processes out for as long as the log lives.
    package func lock() throws -> RecoveryLog {
        let log = open(self[.log], O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
        guard log >= 0 else {
            throw BackupProblem(
                .refused, "cannot write \(self[.log]): \(String(cString: strerror(errno)))")
        }
        let handle = FileHandle(fileDescriptor: log, closeOnDealloc: true)
        guard flock(log, LOCK_EX | LOCK_NB) == 0 else {
            throw BackupProblem(
                .refused, "cannot lock \(path): another `spinectl recover` may be using it")
        }
        return RecoveryLog(handle)
    }

    /// Creates the directory of a new plan, or accepts that of an earlier one.
    package func create() throws {
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        guard try has(.log) || FileManager.default.contentsOfDirectory(atPath: path).isEmpty else {
            throw BackupProblem(.refused, "\(path) has other files; choose a new directory")
        }
    }

    func remove(_ files: File...) throws {
        for file in files where has(file) { try FileManager.default.removeItem(atPath: self[file]) }
    }
}
