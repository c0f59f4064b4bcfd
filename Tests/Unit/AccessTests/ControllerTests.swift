import AccessModel
import AuditTrail
import FHIRAPI
import Logging
import NIOCore
import NIOPosix
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Telemetry
import Testing
import WireProtocol

@testable import AccessControl
@testable import FHIRDatabase
@testable import FHIRServer
@testable import SpineTesting

/// Access control on a store in memory, under `Policy.example`. The controller is not started, so its audit entries
/// stay in the queue.
@Suite(.timeLimit(.minutes(1))) struct ControllerTests {
    /// Both ends of a watch stream.
    private final class WatchRecorder: WatchSession, WatchSubscriber {
        let cancelled = Mutex<[Int64]>([])
        let denied = Mutex<[Int64?: AccessDenial]>([:])
        let isWritable = true

        func send(_ request: WatchStreamRequest) {
            if case .cancel(let id) = request { cancelled.withLock { $0.append(id) } }
        }

        func deny(_ watch: Int64?, _ denial: AccessDenial, revision: Revision, term: Term) {
            denied.withLock { $0[watch] = denial }
        }

        func becameWritable() {}
        func close() {}
        func deliver(_ effect: WatchEffect, term: Term) {}
        func requestHandled() {}
        func ended(_ error: NodeError) { Issue.record("the stream ended: \(error)") }
    }

    /// A call with the metadata `spine-revert: true`.
    private final class RevertingOrigin: RequestOrigin {
        let ticket: (any AnyObject & Sendable)?
        let isRevert: Bool = true
        var caller: Caller { RequestContext.system.caller }
        var deadline: NIODeadline? { nil }
        var isCancelled: Bool { false }
        var requestID: String? { nil }
        var trace: RequestTrace? { nil }

        init(_ ticket: Admission) { self.ticket = ticket }
    }

    private let controller: AccessController

    init() async throws {
        let node = MemoryNode(eventLoop: MultiThreadedEventLoopGroup.singleton.next())
        controller = try AccessController(
            store: MemoryStore(node: node, faultsFor: nil), tokenIdleSeconds: 60,
            summaryPrefix: "DocumentReference/scr-", logger: Logger(label: "test"))
        try await controller.update { $0 = try .example() }
    }

    private func admitRoot(to entry: EntryPoint) throws -> Admission {
        try controller.admit(
            .certificate("root"), to: entry, under: controller.cache.snapshot, isStream: false,
            bytes: 0, .system
        ).get()
    }

    private func fillAuditQueue() {
        var entry = AuditEntry(.read, actor: "root", operation: "KV/Range", keyspace: .fhir)
        entry.detail = String(repeating: "x", count: 8_000)
        for _ in 0...AuditQueue.bytesMax / 8_000 { controller.audit.append(entry) }
    }

    @Test(arguments: ["dispense", "operator", "auditor", "recovery"])
    func onlyTheRoleRecoverySetsTheMarkOfARevert(role: String) async throws {
        try await controller.update { try $0.apply(.grantRole(user: "pharmacy", role: role)) }
        let admission: Admission = try controller.admit(
            .certificate("pharmacy"), to: EntryPoint(.keys), under: controller.cache.snapshot,
            isStream: false, bytes: 0, .system
        ).get()
        let context = RequestContext(RevertingOrigin(admission), keyspace: .default)
        #expect(context.isRevert == (role == "recovery"))
    }

    @Test func aFullAuditQueueRefusesOnlyAuditedReads() throws {
        let origin = HTTPRequestOrigin(
            peer: nil, requestID: nil, ticket: try admitRoot(to: EntryPoint(.keys)))
        func read(_ keyspace: KeyspaceID) throws {
            _ = try SecuredStore(controller).authorized(
                reading: [.key(bytes("Patient/p"))], RequestContext(origin, keyspace: keyspace))
        }
        try read(.fhir)
        fillAuditQueue()
        #expect(throws: NodeError.denied(.auditUnavailable)) { try read(.fhir) }
        try read(.default)
    }

    @Test func aFullAuditQueueRefusesAdministrationExceptRepairs() async throws {
        func prepare(_ entry: EntryPoint) async throws -> AuditEntry? {
            try await controller.prepare(
                try admitRoot(to: entry), entry, summary: "", content: [], .system
            ).get()
        }
        var entry = EntryPoint(.duty(.operate))
        entry.auditing = .queued
        #expect(try await prepare(entry)?.actor == "root")
        fillAuditQueue()
        await #expect(throws: AccessDenial.auditUnavailable) { try await prepare(entry) }
        #expect(try await prepare(entry.withoutQuorum)?.actor == "root")
    }

    @Test(arguments: ["read", "query", "write"])
    func aDurableResponseFollowsItsEntry(kind: String) async throws {
        try await controller.update {
            try $0.apply(.setAuditDurable(true))
            try $0.apply(.setAuditing(.default, reads: true, writes: true))
        }
        let (store, audit) = (SecuredStore(controller), controller.audit)
        let origin = HTTPRequestOrigin(
            peer: nil, requestID: nil, ticket: try admitRoot(to: EntryPoint(.keys)))
        let context = RequestContext(origin, keyspace: .default)
        let writer = Task {
            try await Task.sleep(for: .milliseconds(300))
            await audit.run()
        }
        defer { writer.cancel() }
        switch kind {
        case "read":
            let allowed = try store.authorized(reading: [.key([1])], context)
            _ = try await store.value(.linearizable, allowed, \.revision).get()
        case "query":
            try await store.scan(.default, for: origin) { _ in
                store.audit(returning: [[1]], context)
            }.get()
        default:
            _ = try await store.submit(.operation(.put(PutRequest(key: [1], value: []))), context)
                .get()
        }
        #expect(audit.queuedBytes == 0)
        #expect(
            try await AuditRecords.read(.system, .linearizable, from: controller.store).head?
                .lastEntry == 1)
    }

    @Test(arguments: [false, true])
    func aQueryIsAuditedEvenIfItsCallerHasJustLostItsAuthority(isDisabled: Bool) async throws {
        try await controller.update {
            try $0.apply(.setAuditing(.default, reads: true, writes: false))
            $0.users["leaver"] = $0.users["root"]
        }
        let ticket: Admission = try controller.admit(
            .certificate("leaver"), to: EntryPoint(.keys), under: controller.cache.snapshot,
            isStream: true, bytes: 0, .system
        ).get()
        try await controller.update {
            if isDisabled { $0.isEnabled = false } else { $0.users["leaver"] = nil }
        }
        let origin = HTTPRequestOrigin(peer: nil, requestID: nil, ticket: ticket)
        let before: Int = controller.audit.queuedBytes
        SecuredStore(controller).audit(returning: [[1]], RequestContext(origin, keyspace: .default))
        #expect(controller.audit.queuedBytes > before)
    }

    /// No writer runs, so each wait ends at its limit.
    @Test func aDurableResponseFailsIfItsEntryIsNotWritten() async throws {
        try await controller.update {
            try $0.apply(.setAuditDurable(true))
            try $0.apply(.setAuditing(.default, reads: true, writes: true))
        }
        let origin = HTTPRequestOrigin(
            peer: nil, requestID: nil, ticket: try admitRoot(to: EntryPoint(.keys)))
        let (store, context) = (
            SecuredStore(controller), RequestContext(origin, keyspace: .default)
        )
        let allowed = try store.authorized(reading: [.key([1])], context)
        let gatekeeper = AccessGatekeeper(access: controller, verifier: nil)
        @Sendable func fhirStatus(isWrite: Bool) async -> Int? {
            let event = FHIRAuditEvent(
                interaction: "read", isWrite: isWrite, isDenied: false, outcome: .done,
                resources: [],
                patients: ["ada"])
            return await gatekeeper.record(
                event, FHIRAdmission(actor: "root", grant: .unrestricted)
            )
            .map { FHIRFailure($0).status }
        }
        async let read = store.value(.linearizable, allowed, { $0.revision })
        async let write = store.submit(.operation(.put(PutRequest(key: [1], value: []))), context)
        async let fhirRead = fhirStatus(isWrite: false)
        async let fhirWrite = fhirStatus(isWrite: true)
        let (keyValue, fhir) = await ((read, write), [fhirRead, fhirWrite])
        #expect(fhir == [503, 504])
        #expect(throws: NodeError.denied(.auditUnavailable)) { try keyValue.0.get() }
        #expect(throws: NodeError.outcomeUnknown) { try keyValue.1.get() }
        #expect(EtcdError(NodeError.denied(.auditUnavailable)).code == 14)
    }

    @Test func aWatchHoldsItsRequestsUntilItsEntryIsDurable() {
        let recorder = WatchRecorder()
        let waiting = Mutex<[@Sendable (NodeError?) -> Void]>([])
        let watch = SecuredWatch(
            recorder, keyspace: .default, cache: controller.cache,
            authorize: { _ in .success(nil) },
            policyChanged: {}, whenAudited: { done in waiting.withLock { $0.append(done) } })
        watch.attach(recorder)
        defer { watch.close() }
        watch.send(.create(WatchRequest(range: .key([1]))))
        watch.send(.cancel(0))
        #expect(recorder.cancelled.withLock { $0 } == [])
        waiting.withLock { $0.removeFirst() }(nil)
        watch.send(.cancel(1))
        #expect(recorder.cancelled.withLock { $0 } == [0, 1])
    }

    @Test func aWatcherThatIsRevokedDuringItsCreationIsCancelled() {
        let (recorder, stream) = (WatchRecorder(), WatchStreamID(1))
        let watch = SecuredWatch(
            recorder, keyspace: .default, cache: controller.cache,
            authorize: { _ in .success(nil) }, policyChanged: {}, whenAudited: { $0(nil) })
        watch.attach(recorder)
        defer { watch.close() }
        for key in ["p/kept", "q/revoked"] {
            watch.send(.create(WatchRequest(range: .key(bytes(key)))))
        }
        watch.review(Privileges(roles: ["dispense"], in: controller.policy))
        for id: Int64 in [0, 1] {
            watch.deliver(.created(stream, watch: id, revision: .initial), term: Term(1))
        }
        #expect(recorder.cancelled.withLock { $0 } == [1])
        watch.deliver(.cancelled(stream, watch: 1, revision: .initial), term: Term(1))
        #expect(recorder.denied.withLock { $0 } == [1: .permissionDenied(.read(.default))])
    }
}
