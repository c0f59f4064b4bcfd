import FHIRDatabase
import FHIRSearch
import FHIRServer
import Foundation
import HTTPTypes
import JSON
import NHSRecords
import Primitives
import RecordModel
import Testing

@Suite struct ReplayServiceTests {
    private static let scr = "/summary-care-record/FHIR/R4"
    private static let nrl = "/record-locator/producer/FHIR/R4/DocumentReference"
    private static let pds = "/personal-demographics/FHIR/R4/Patient"
    private static let requestID = "00000000-0000-4000-8000-000000000001"

    /// The fields are those of a `RuleRequest`.
    @discardableResult private static func send(
        _ admin: FHIRClient, as actor: String = "ann", id: String = randomResourceID(),
        _ fields: String...
    ) async throws -> FHIRReply {
        let request = try RuleRequest(
            fields + ["X-Request-ID: \(id)", "NHSD-End-User-Organisation-ODS: Y05868"], [:])
        let reply = try await admin.with(
            "system/*.cruds spine/pds.worker spine/scr.writer spine/nrl.producer:Y05868",
            actor: actor
        ).send(
            try #require(HTTPRequest.Method(String(fields[0].prefix { $0 != " " }))),
            FHIRClient.origin + request.path, request.headers, bytes: request.body)
        try #require(reply.status / 100 == 2, "\(fields[0]): \(reply.issue)")
        return reply
    }

    private static func traffic(_ admin: FHIRClient) async throws {
        let eps = PrescriptionClient(admin: admin)
        for serial in 1...3 { try await eps.order(serial) }
        for message in ["release", "notification", "claim"] {
            try #require(try await eps.send(message, 1).status == 200)
        }
        try await eps.send("cancellation", 2)
        try #require(try await eps.download("FA001", requestID: requestID) == [3])
        try await send(admin, id: requestID, "POST \(nrl)", "$pointer")
        try await send(admin, "POST \(scr)/Bundle", "$summary")
        try await send(admin, "POST \(scr)/$setPermission", "$permission")
        try await eps.register(at: "FA002")
    }

    @Test(arguments: ServiceLayout.allCases)
    func honestTrafficPassesTheChecksAndLiftsItsHolds(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            var archive = try TestArchive(admin, bases)
            try await Self.traffic(admin)
            try archive.close()
            let keys = archive.transactions.flatMap(\.changes).map(\.name)
            func contents() throws -> [Bytes?] {
                try keys.map { try archive.history(of: $0)[0].content?.value }
            }
            let written = try contents()
            try await archive.revert()
            #expect(try await eps.send("release", 1).status == 409)

            #expect(try await archive.replay(isTrusted: false).filter { $1 != .replayed } == [:])
            #expect(try contents() == written)
            for (_, db) in archive.groups {
                #expect(try await db.holdPage(in: db.replica.number, after: []).holds.isEmpty)
            }
            #expect(try await eps.send("release", 1, at: "FA002").status == 400)
            #expect(try await eps.download("FA001", requestID: Self.requestID) == [3])
            let retry = try await Self.send(
                admin, id: Self.requestID, "POST \(Self.nrl)", "$pointer")
            #expect(keys.contains { retry.location?.hasSuffix($0) == true })
        }
    }

    @Test func forgedRecordsAreSetAside() async throws {
        try await withServices(.shared) { admin, _, bases in
            try await PrescriptionClient(admin: admin).register()
            var archive = try TestArchive(admin, bases)
            try await Self.traffic(admin)
            try archive.close()
            try await archive.revert()
            var forgeries: [(key: String, old: String, new: String)] = [
                ("Task/", "1 0001", "1 0002"), ("Task/", "0008 FA001", "0008 FA666"),
                ("Task/", "1 0006", "1 0001"),
                ("DocumentReference/Y", #""current""#, #""superseded""#),
                ("DocumentReference/scr-", #""data":""#, #""data":"AAAA"#),
                ("Consent/", #""deny""#, #""permit""#), ("$request/", "digest", "other"),
                ("Patient/", #""birthDate":"1"#, #""birthDate":"3"#),
                ("Patient/", #""gender""#, #""link":[{"type":"replaced-by"}],"gender""#),
            ]
            let db = archive.groups[0].db
            for transaction in archive.transactions {
                for (index, change) in transaction.changes.enumerated() {
                    guard var record = change.after.content else { continue }
                    let text = String(decoding: record.value, as: UTF8.self)
                    while let next = forgeries.firstIndex(where: {
                        change.name.hasPrefix($0.key) && text.contains($0.old)
                    }) {
                        let forgery = forgeries.remove(at: next)
                        record.value = Bytes(
                            text.replacingOccurrences(of: forgery.old, with: forgery.new).utf8)
                        record.checksum = nil
                        var changes = transaction.changes
                        changes[index].after.kind = .put(record)
                        let outcome = try await db.replay([
                            #require(ReplayedTransaction(changes, .nhs, isTrusted: false))
                        ])
                        #expect("\(outcome)".contains("is untrusted"), "\(forgery): \(outcome)")
                    }
                }
                #expect(
                    try await db.replay([
                        #require(ReplayedTransaction(transaction.changes, .nhs, isTrusted: false))
                    ]) == [.replayed])
            }
            #expect(forgeries.map(\.old) == [])
        }
    }

    @Test func untrustedInputIsValidatedAndGrantsNothing() async throws {
        try await withServices(.shared, { $0.validation = .strict }) { admin, _, bases in
            let archive = try TestArchive(admin, bases)
            let term = IndexTerm(name: Bytes("_creator".utf8), value: [1])
            func replay(_ key: String, _ members: String?, isTrusted: Bool = false) async throws
                -> String
            {
                let parts = key.split(separator: "/")
                let value = "{'resourceType':'\(parts[0])','id':'\(parts[1])',\(members ?? "")}"
                let record = Record(
                    key: Bytes(key.utf8),
                    value: Bytes(value.replacingOccurrences(of: "'", with: "\"").utf8),
                    createRevision: Revision(2), modRevision: Revision(2), version: 1,
                    timestamp: .zero, terms: [term])
                var version = RecordVersion(record, subRevision: 0)
                if members == nil {
                    (version.kind, version.isExpunge, version.modRevision) = (
                        .deletion, true, Revision(3)
                    )
                }
                let transaction = try #require(
                    ReplayedTransaction(
                        [.init(before: nil, after: version)], .nhs, isTrusted: isTrusted))
                return "\(try await archive.groups[0].db.replay([transaction])[0])"
            }
            #expect(try await replay("Patient/a", "'active':'yes'").hasPrefix("setAside"))
            #expect(try await replay("Patient/a", "'active':true") == "replayed")
            #expect(try archive.history(of: "Patient/a")[0].content?.terms.contains(term) == false)
            #expect(try await replay("Patient/a", nil).contains("never repeated"))
            #expect(try await replay("$other/a", "'a':1").contains("is untrusted"))
            #expect(
                try await replay("Subscription/s", "'status':'active'").contains("is untrusted"))
            #expect(
                try await replay("Subscription/s", "'status':'active'", isTrusted: true)
                    == "replayed")
            #expect(try archive.history(of: "Subscription/s")[0].content?.terms == [term])
            #expect(try archive.history(of: "$subscription/s").count == 1)
        }
    }

    @Test func registrationsDoNotDependOnEachOtherAndNoNumberIsReused() async throws {
        try await withServices(.shared) { admin, _, bases in
            func register(_ year: Int, as actor: String = "ann") async throws -> String {
                let reply = try await Self.send(
                    admin, as: actor, id: "00000000-0000-4000-8000-00000000\(year)",
                    "POST \(Self.pds)",
                    "$registration{'birthDate':'\(year)-01-01'}")
                return try #require(reply.body["id"]?.string)
            }
            try await Self.send(
                admin, "PUT /personal-demographics/number-blocks/9992000000-9992099999")
            var archive = try TestArchive(admin, bases)
            _ = try await register(1950, as: "intruder")
            let numbers = [try await register(1961), try await register(1972)]
            try archive.close()
            try await archive.revert()
            let repeated = try await register(1972)
            #expect(
                try await archive.replay(isTrusted: false) == [
                    1: .replayed,
                    2: .setAside("its client has repeated the request since the recovery"),
                ])
            #expect(try await register(1961) == numbers[0] && !numbers.contains(repeated))
        }
    }

    @Test func aBlockThatWasLostReservesItsNumbers() throws {
        var lost = try NumberBlock(name: "9992000000-9992099999", restoreMark: 0)
        let issued = (0..<3).map { _ in lost.take() }
        let fresh = try NumberBlock(name: "9992000000-9992000999", restoreMark: 7)
        var merged = NumberBlock.merging([(lost, true)], into: [fresh])
        let next = merged[0].take()
        #expect(next != nil && !issued.contains(next) && merged[1].isRetired)
        #expect(NumberBlock.merging([(lost, false)], into: []).map(\.isRetired) == [true])
    }
}
