import AccessModel
import AuditTrail
import Logging
import NIOCore
import NIOPosix
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Testing

@testable import AccessControl
@testable import SpineTesting

/// The writer meets damaged records of the chain of `system`.
@Suite(.timeLimit(.minutes(1))) struct AuditRepairTests {
    enum Damage: CaseIterable {
        case garbledHead, emptyHead, missingHead, staleHead, headAndNewestBlock, headAndAllBlocks
        case floor, mark
    }

    private let controller: AccessController

    init() throws {
        let node = MemoryNode(eventLoop: MultiThreadedEventLoopGroup.singleton.next())
        controller = try AccessController(
            store: MemoryStore(node: node, faultsFor: nil), tokenIdleSeconds: 60,
            summaryPrefix: "DocumentReference/scr-", logger: Logger(label: "test"))
    }

    private func appendBlock() async throws {
        let entry = AuditEntry(.request, actor: "root", operation: "Test", keyspace: .system)
        try #require(await controller.audit.appendDurably(entry))
    }

    private func storedBlocks() async throws -> [Record] {
        try await controller.store.systemRead(.linearizable) { reader throws(RecordReadFailure) in
            try reader.range(RangeRequest(range: .prefix(bytes("audit/block/")))).records
        }
    }

    private func writes(for damage: Damage, _ blocks: [Record]) throws -> [Operation] {
        func put(_ name: String, _ value: Bytes) -> Operation {
            .put(PutRequest(key: bytes("audit/\(name)"), value: value))
        }
        func delete(_ name: String) -> Operation {
            .deleteRange(DeleteRangeRequest(range: .prefix(bytes("audit/\(name)"))))
        }
        switch damage {
        case .garbledHead: return [put("head", [1])]
        case .emptyHead: return [put("head", [])]
        case .missingHead: return [delete("head")]
        case .staleHead:
            return [put("head", try AuditCheckpoint(prefixOf: blocks[0].value).encoded)]
        case .headAndNewestBlock: return [put("head", [1]), put("block/0000000000000003", [1])]
        case .headAndAllBlocks: return [delete("head"), delete("block/")]
        case .floor: return [put("floor", [1]), delete("block/0000000000000001")]
        case .mark: return [put("copied", [1])]
        }
    }

    @Test(arguments: Damage.allCases)
    func theChainContinuesAndNoBlockIsOverwritten(damage: Damage) async throws {
        let writer = Task { [controller] in await controller.audit.run() }
        defer { writer.cancel() }
        for _ in 0..<3 { try await appendBlock() }
        try await AuditRecords.note([.copied: 3], of: .system, in: "repository", controller.store)
        _ = try await controller.store.write(
            TxnRequest(success: try writes(for: damage, try await storedBlocks())), .system)
        let before: [Record] = try await storedBlocks()
        for _ in 0..<2 { try await appendBlock() }
        let after: [Record] = try await storedBlocks()
        #expect(Array(after.prefix(before.count)) == before)
        let added = try after.dropFirst(before.count).map { try AuditBlock(decoding: $0.value) }
        #expect(added.first?.checkpoint.sequence == 4)
        #expect(try added.flatMap { try $0.entries() }.contains { $0.operation == "Audit/Repair" })
        #expect(controller.metrics().contains("spine_audit_repaired_records_total 1\n"))

        var reading = AuditReading(
            AuditVerifier(signers: [], mayStartAnywhere: false), selecting: nil
        ) { _, _ in true }
        try await reading.read(cluster: controller.auditReplicas.read)
        let hasLostBlocks: Bool = [.headAndNewestBlock, .headAndAllBlocks, .floor].contains(damage)
        #expect(reading.problems.isEmpty != hasLostBlocks, "\(reading.problems)")
    }
}
