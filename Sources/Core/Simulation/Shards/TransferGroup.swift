import Primitives
import RecordModel
import RecordStore
import StorageEngine

/// A Raft group as the transfers see it: one log, which two replicas apply. Only the second collects garbage.
final class TransferGroup {
    private let engines = [MemoryEngine(), MemoryEngine()]
    private let keyspace: KeyspaceID
    private(set) var replicas: [RecordStore]
    /// Groups' clocks differ.
    var clock: UInt64

    init(_ keyspace: KeyspaceID, clock: UInt64) throws {
        (self.keyspace, self.clock) = (keyspace, clock)
        replicas = try engines.map {
            try RecordStore(engine: $0, group: keyspace.group, keyspace: keyspace)
        }
    }

    var isServing: Bool { replicas[0].transferPhase == .serving }

    /// The replica loses everything but its rows.
    func restart(_ replica: Int) throws {
        replicas[replica] = try RecordStore(
            engine: engines[replica], group: keyspace.group, keyspace: keyspace)
    }

    func submit(_ body: Command.Body, actor: String? = nil) throws -> Result<
        CommandResult, CommandRefusal
    > {
        clock += 1_000
        let index = replicas[0].appliedIndex.next
        let command = Command(
            id: ProposalID(node: NodeID(1), incarnation: 1, sequence: index.rawValue), body: body,
            actor: actor)
        let entry = LogEntry(
            term: Term(1), index: index,
            timestamp: replicas[0].newestTimestamp.next(wallClock: clock),
            semantics: ClusterLevel.latest.semantics, payload: .command(command.encode()))
        let outcomes = try replicas.map { try $0.apply([entry]).first?.outcome }
        guard outcomes[0] == outcomes[1], replicas[0].effectDigest == replicas[1].effectDigest,
            let outcome = outcomes[0]
        else {
            throw TransferWorld.Violation("its replicas differ at entry \(index)")
        }
        return outcome.result
    }

    /// Requests and pages pass through their encodings. Pages are small, so that every copy takes many.
    func serve(_ request: TransferRequest, at replica: Int) throws -> TransferPage {
        var page = TransferPage()
        switch try TransferRequest(decoding: request.encoded) {
        case .read(let read):
            var limits = RecordReader.TransferLimits()
            limits.rows = 12
            do throws(RecordReadFailure) {
                page = try reader(replica).page(read, limits)
            } catch {
                if case .refused(let refusal) = error { throw refusal }
                throw TransferWorld.Violation("a read failed: \(error)")
            }
        case .hold(let name, let revision, let seconds):
            let name = Bytes(name.utf8)
            _ = try submit(
                .retention(
                    seconds == 0
                        ? .release(name: name)
                        : .hold(name: name, revision: revision, seconds: seconds))
            ).get()
        case .apply(let command):
            if case .transfer(let state) = try submit(.transfer(command)).get() {
                page.state = state
            }
        }
        return try TransferPage(decoding: page.encoded)
    }

    func reader(_ replica: Int) throws(RecordReadFailure) -> RecordReader {
        do { return try replicas[replica].makeReader() } catch { throw .store(error) }
    }

    /// The checks of the scrubber and of a backup.
    func audit() throws {
        for replica in replicas {
            _ = try replica.checkRows(from: [], bytesTarget: .max)
            var export = try replica.makeReader().exportRows()
            while !export.isAtEnd { _ = try export.nextRows(maxBytes: 1 << 20) }
        }
    }
}
