import FHIRDatabase
import FHIRServer
import Primitives

/// Reads a page of `Nominations` in PDS's base.
struct NominationsCall: PartitionWork {
    static let number: Int = 15

    var pharmacy: String
    var cursor: String?
    /// For one partition's Patients, and not the whole base's.
    var isPart = false

    func run(on partition: Partition) async throws -> Nominations {
        guard isPart || partition.isWholeBase else {
            let caller: ServiceCaller = partition.db.serviceCaller
            let cursors: [String] = Nominations.cursors(in: cursor, count: caller.partitionCount)
            let pages: [Nominations] = try await caller.runInEachPartition {
                NominationsCall(pharmacy: pharmacy, cursor: cursors[$0], isPart: true)
            }
            return Nominations(joining: pages, after: cursors)
        }
        return try await partition.withView {
            try Nominations(of: pharmacy, after: cursor, base: partition.db.settings.mount, in: $0)
        }
    }
}

extension NominationsCall {
    func write(to wire: inout ByteWriter) {
        wire.writeLengthPrefixed(pharmacy.utf8)
        wire.write(cursor: cursor)
        wire.write(isPart)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            pharmacy: try wire.readText(), cursor: try wire.readCursor(),
            isPart: try wire.readBool("isPart"))
    }

    static func write(_ page: Nominations, to wire: inout ByteWriter) {
        wire.writeVarint(UInt64(page.numbers.count))
        for number in page.numbers { wire.writeLengthPrefixed(number.utf8) }
        wire.write(cursor: page.cursor)
        wire.write(page.hasMore)
    }

    static func reply(from wire: inout ByteReader) throws -> Nominations {
        Nominations(
            numbers: try (0..<wire.readCount("numbers")).map { _ in try wire.readText() },
            cursor: try wire.readCursor(), hasMore: try wire.readBool("hasMore"))
    }
}

extension ByteWriter {
    fileprivate mutating func write(cursor: String?) {
        write(cursor != nil)
        if let cursor { writeLengthPrefixed(cursor.utf8) }
    }
}

extension ByteReader {
    mutating func readText() throws -> String {
        String(decoding: try readLengthPrefixed("text"), as: UTF8.self)
    }

    fileprivate mutating func readCursor() throws -> String? {
        try readBool("hasCursor") ? readText() : nil
    }
}

extension ResourceStore {
    /// One linearizable read of PDS's base.
    package func nominations(of pharmacy: String, after cursor: String?) async throws(FHIRFailure)
        -> Nominations
    {
        try await serviceCaller.runInRegistry(NominationsCall(pharmacy: pharmacy, cursor: cursor))
    }
}

extension [any PartitionWork.Type] {
    package static var ofDownloads: Self { [NominationsCall.self, QueueCall.self] }
}
