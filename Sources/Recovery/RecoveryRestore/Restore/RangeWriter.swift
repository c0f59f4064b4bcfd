import Primitives
import RecordStore
import RecoveryRepository
import StorageEngine

/// Replaces consecutive ranges of an offline restore's engine with ascending rows, on several threads. The ranges cover
/// whatever an interrupted run has left. For one task.
final class RangeWriter {
    /// One merge keeps about this many threads writing.
    private static let writersMax = min(GroupBuild.jobsMax - 1, 4)

    private let loader: ShardLoader
    private let engine: any StorageEngine
    private let jobs: OrderedJobs
    private let fileBytes: Int
    private var pieces: [PackedRows] = []
    private var bytes = 0
    /// The start of the next range.
    var lower = Bytes()

    /// - Parameter fileBytes: of the rows that one thread takes.
    init(_ loader: ShardLoader, _ engine: any StorageEngine, _ jobs: OrderedJobs, fileBytes: Int) {
        (self.loader, self.engine, self.jobs, self.fileBytes) = (loader, engine, jobs, fileBytes)
    }

    /// The first key after the rows that wait for `install`; nil if there are none.
    var end: Bytes? {
        get throws { try pieces.last.map { try $0.keys.last + [0] } }
    }

    func add(_ piece: PackedRows) async throws {
        if bytes >= fileBytes, let upper = try end {
            try await install(below: upper)
            // RocksDB would merge files that touch.
            lower = try piece.keys.first == upper ? upper : upper + [0]
        }
        pieces.append(piece)
        bytes += piece.bytes.count
    }

    func install(below upper: Bytes) async throws {
        try await jobs.collect(leaving: Self.writersMax - 1)
        jobs.start { [loader, engine, pieces, range = KeySpan(lower: lower, upper: upper)] in
            try loader.install(pieces, in: range, of: engine)
        }
        (pieces, bytes) = ([], 0)
    }
}
