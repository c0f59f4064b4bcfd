import FHIRDatabase
import FHIRServer
import JSON
import Logging
import NIOHTTP1
import Synchronization
import Testing

@Suite struct SubscriptionAccessTests {
    /// Accepts every notification and opens no connection.
    private final class Receiver: HookClient {
        let ids = Mutex<[String]>([])
        let credentials = Mutex<[String]>([])

        func send(_ request: HookRequest) -> HookResponse {
            ids.withLock {
                $0.append(String(request.endpoint.target.split(separator: "/").last ?? ""))
            }
            credentials.withLock { $0 += request.headers["Authorization"] }
            return HookResponse(status: 200)
        }
    }

    private func withHooks(_ test: @Sendable (FHIRClient) async throws -> Void) async throws {
        try await withAccess({
            $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
        }) { admin, _ in
            try await test(admin)
        }
    }

    private static func post(_ criteria: String) -> String {
        "POST Subscription {'resourceType':'Subscription','status':'requested','criteria':'\(criteria)',"
            + "'channel':{'type':'rest-hook','endpoint':'https://hooks.example/in',"
            + "'payload':'application/fhir+json','header':['Authorization: secret']}}"
    }

    /// The ids that a new leader notifies for Subscription `new-1`.
    private static func notified(_ fhir: FHIRClient, _ receiver: Receiver = Receiver()) async throws
        -> [String]
    {
        var worker = SubscriptionWorker(
            id: "new-1", records: fhir.service, settings: fhir.settings, client: receiver,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        for _ in 0..<100 { guard try await worker.step() == .proceed else { break } }
        return receiver.ids.withLock { $0 }
    }

    private static let changes = """
        Observation/x 'subject':{'reference':'Patient/ben'},'status':'final'
        Observation/y 'subject':{'reference':'Patient/ada'},'status':'final'
        Observation/z 'subject':{'reference':'Patient/ada'},'hasMember':[{'reference':'Observation/b1'}]
        """

    @Test func anUnownedBinaryIsNotNotifiedOrExportedToOthers() async throws {
        let hosts: [EndpointHost] = EndpointHost("hooks.example").map { [$0] } ?? []
        try await withAccess(storing: [], { $0.subscriptions.hosts = hosts }) { admin, gatekeeper in
            gatekeeper.state.withLock { $0.policy = .enforced }
            let reader: FHIRClient = admin.with("system/Binary.cruds system/Subscription.cruds")
            try await reader.expect("201 " + Self.post("Binary"))
            try await admin.store(
                "Binary/other\nBinary/owned 'securityContext':{'reference':'Patient/a'}")
            try await reader.store("Binary/own")
            #expect(try await Self.notified(admin) == ["owned", "own"])
            let lines: [JSONValue] = try await reader.lines(reader.kickOff("$export?_type=Binary"))
            #expect(Set(lines.map { $0["id"]?.string }) == ["owned", "own"])
        }
    }

    @Test func notificationsStayWithinTheCreatorsGrant() async throws {
        try await withHooks { admin in
            try await admin.ada.expect("201 " + Self.post("Observation"))
            try await admin.store(Self.changes)
            #expect(try await Self.notified(admin) == ["y", "z"])
            // The dispatcher's own new version keeps the creator.
            #expect(try await admin.ada.get("Subscription/new-1").body["status"] == "active")
        }
    }

    @Test(arguments: ["app", "admin"]) func notificationsWaitWhileAnOwnerHasNoRights(owner: String)
        async throws
    {
        try await withHooks { admin in
            let gatekeeper = try #require(admin.settings.gatekeeper as? TestGatekeeper)
            try await admin.ada.expect("201 " + Self.post("Observation?status=final"))
            try await admin.expect(
                "200 PATCH Subscription/new-1 [{'op':'add','path':'/reason','value':'x'}]")
            try await admin.store(Self.changes)
            gatekeeper.state.withLock { $0.deletedUsers = [owner] }
            #expect(try await Self.notified(admin) == [])
            #expect(
                try await admin.get("Subscription/new-1").body["error"]
                    == .string("\(owner) was deleted"))

            gatekeeper.state.withLock { ($0.deletedUsers, $0.audits) = ([], true) }
            gatekeeper.state.withLock { $0.recordDenial = FHIRDenial(.unavailable, "full") }
            let receiver = Receiver()
            await #expect(throws: FHIRFailure.self) { try await Self.notified(admin, receiver) }
            #expect(receiver.ids.withLock { $0 } == [])
            gatekeeper.state.withLock { ($0.recordDenial, $0.events) = (nil, []) }
            #expect(try await Self.notified(admin) == ["y"])
            #expect(
                gatekeeper.takeEvents() == [
                    "read notification 200 Observation/y Subscription/new-1 @ada"
                ])
        }
    }

    @Test func headersAreSentButNeverShown() async throws {
        try await withHooks { admin in
            let created = try await admin.run(Self.post("Observation?status=final"))
            var texts = [created.text]
            for path in [
                "Subscription/new-1", "Subscription", "_history", "Subscription/new-1/_history",
            ] {
                texts.append(try await admin.get(path).text)
            }
            texts += try await admin.lines(admin.kickOff("$export?_type=Subscription")).map {
                $0.serialized()
            }
            for text in texts.map({ String(decoding: $0, as: UTF8.self) }) {
                #expect(
                    text.contains("Authorization: ********")
                        && !text.contains("Authorization: secret"))
            }
            #expect(try await admin.ids("Subscription?_content=secret") == "")
            #expect(try await admin.put("Subscription/new-1", created.body).status == 200)
            #expect(try await admin.post("Subscription", created.body).status == 422)
            try await admin.expect(
                """
                409 PATCH Subscription/new-1 [{'op':'test','path':'/channel/header/0','value':'Authorization: secret'}]
                422 PATCH Subscription/new-1 [{'op':'replace','path':'/channel/endpoint','value':'https://hooks.example/mine'}]
                200 PATCH Subscription/new-1 [{'op':'add','path':'/reason','value':'x'}]
                """)
            try await admin.store(Self.changes)
            let receiver = Receiver()
            _ = try await Self.notified(admin, receiver)
            #expect(receiver.credentials.withLock { $0 } == ["secret", "secret"])
        }
    }

    @Test func criteriaCannotProbeOutsideTheGrant() async throws {
        try await withHooks { admin in
            try await admin.ada.expect("201 " + Self.post("Observation?has-member.code=HIV"))
            try await admin.store(Self.changes)
            #expect(try await Self.notified(admin) == [])
            try await admin.ada.expect("403 " + Self.post("Endpoint"))
            try await admin.ada.expect("403 " + Self.post("ImagingStudy?endpoint.name=x"))
            try await admin.with("system/Subscription.cruds").expect(
                "403 " + Self.post("Observation"))
        }
    }

    @Test(arguments: [true, false])
    func anotherWriterNeitherWidensNorBorrowsTheGrant(isCreatedByAdmin: Bool) async throws {
        try await withHooks { admin in
            let narrow = admin.with(
                "system/Subscription.cruds system/Observation.s?subject=Patient/ada")
            let (creator, writer) = isCreatedByAdmin ? (admin, narrow) : (admin.ada, admin)
            try await creator.expect("201 " + Self.post("Observation?status=final"))
            try await writer.expect(
                "200 PATCH Subscription/new-1 [{'op':'add','path':'/reason','value':'x'}]")
            try await admin.store(Self.changes)
            #expect(try await Self.notified(admin) == ["y"])
        }
    }

    @Test func aPatientScopeReachesOnlyItsOwnSubscriptions() async throws {
        try await withHooks { admin in
            try await admin.ada.expect("201 " + Self.post("Subscription"))
            let ben = admin.with("patient/*.cruds", patient: "ben")
            try await ben.expect("201 " + Self.post("Observation"))
            try await admin.expect("201 " + Self.post("Observation"))
            #expect(try await admin.ada.ids("Subscription") == "new-1")
            #expect(try await admin.ada.ids("Subscription/_history") == "new-1")
            #expect(try await admin.ada.exported("$export?_type=Subscription") == "new-1")
            try await admin.ada.expect(
                """
                404 GET Subscription/new-2
                404 DELETE Subscription/new-3
                404 PUT Subscription/new-2 {'resourceType':'Subscription','id':'new-2','status':'off'}
                """)
            #expect(try await Self.notified(admin).allSatisfy { $0 == "new-1" })
            #expect(
                try await admin.with("user/Subscription.s").get("Subscription").found.count == 3)
            try await admin.ada.expect("204 DELETE Subscription/new-1")
        }
    }
}
