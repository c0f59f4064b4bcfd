import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import NHSAPI
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import FHIRSearch

/// Messages whose patient is not the one in PDS, and reads under an invalidated NHS number.
@Suite struct RightPatientTests {
    private let number = PrescriptionClient.patient
    private let mismatch = "do not match PDS"
    private let invalidated = "has been invalidated"
    /// PDS has Ada Okafor, born on 1930-01-01.
    private func forBoy(_ message: String) -> String {
        let patient = "entry/\(message == "$summary" ? 3 : 2)/resource"
        return message
            + "{'\(patient)/birthDate':'2019-05-06','\(patient)/name':[{'family':'Smith','given':['Tom']}]}"
    }
    private let asBoy = ",'birthDate':'2019-05-06','name':[{'family':'Smith','given':['Tom']}]"

    /// Each record is `DATE Family/Given[,Family/Given] [birth order or gender]`, with `-` for a missing date.
    @Test(arguments: [
        ("1950-03-04 Jones/Sam", "1950-03-04 Smith/Ann", CrossCheck.mismatch),
        ("1950-03-04 Jones/Ann", "1950-03-04 Smith/Ann", .verified),
        ("1950-03-04 Smith/Nancy female", "1950-03-04 Smith/Ann female", .verified),
        ("1950-03-04 Smith/Tom male", "1950-03-04 Smith/Ann female", .mismatch),
        ("1950-03-04 Smith/Tom unknown", "1950-03-04 Smith/Ann female", .verified),
        ("1950-03-04 Smith/Sam male", "1950-03-04 Smith/Sam female", .verified),
        ("1950-03-04 Jones/Sam male", "1950-03-04 Smith/Sam female", .mismatch),
        ("1980-03-04 Smith/Sam male", "1950-03-04 Smith/Sam female", .mismatch),
        ("1980-03-04 Smith/Adam", "1950-03-04 Smith/Andrew", .mismatch),
        ("1950-03-04 Smith/Tom male", "1950-03-04 Smith/Ann female;- Smith/Tom male", .verified),
        ("2019-05-06 Smith/Ann", "1950-03-04 Smith/Ann", .mismatch),
        ("1950-04-03 Smith/Ann", "1950-03-04 Smith/Ann", .mismatch),
        ("1951-03-04 SMITHE/a", "1950-03-04 Smith/Ann", .verified),
        ("1950-03-05 Smyth/Ann", "1950-03-04 Smith/Ann", .mismatch),
        ("1950-03-05 Smith/Bea", "1950-03-04 Smith/Ann", .mismatch),
        ("1950-03-05 Jones/Ann", "1950-03-04 Smith/Ann,Jones/Ann", .verified),
        ("1950-03-05 Jones/Bea", "1950-03-04 Smith/Bea,Jones/Ann", .mismatch),
        ("1950-03-05 ONeill/Emile", "1950-03-04 O’Néill/Émile", .verified),
        ("1950-03-05 Jones/Ann", "1950-03-04 Lloyd–Jones/Ann", .verified),
        ("1950-03-05 Иванов/Ян", "1950-03-04 Ивченко/Ян", .mismatch),
        ("1950 Smith/Ann", "1950-03-04 Smith/Ann", .verified),
        ("1950-03-04 Smith/Ann", "1950-03 Smith/Ann", .verified),
        ("1950 Jones/Ann", "1950-03-04 Smith/Ann", .mismatch),
        ("1951 Smith/Ann", "1950-03-04 Smith/Ann", .mismatch),
        ("- Smith/Ann", "1950-03-04 Smith/Ann", .verified),
        ("1950-03-04 Jones/Sam", "- Smith/Ann", .mismatch),
        ("2024-03-05 Smith/Ann", "2024-03-04 Smith/Baby", .verified),
        ("2024-03-05 Smith/", "2024-03-04 Smith/Ann 2", .verified),
        ("1960-07-08 Jones/Ann", "1950-03-04 Smith/Ann;1960-07-08 Smith/Ann", .verified),
        ("2019-05-06 Smith/Tim", "2019-05-06 Smith/Tom 2", .possibleTwin),
        ("2019-05-06 Smith/Alex", "2019-05-06 Smith/Alexandra 2", .verified),
        ("2019-05-06 Smith/Tim", "2019-05-06 Smith/Tom 8", .verified),
    ])
    func theRule(sent: String, held: String, expected: CrossCheck) throws {
        func patient(_ text: Substring) -> String {
            let words = text.split(separator: " ")
            let names: [String] = words[1].split(separator: ",").map {
                let parts = $0.split(separator: "/", omittingEmptySubsequences: false)
                return #"{"family":"\#(parts[0])","given":["\#(parts[1])"]}"#
            }
            let rest: String? = words.dropFirst(2).first.map {
                Int($0) == nil ? #","gender":"\#($0)""# : #","multipleBirthInteger":\#($0)"#
            }
            return #"{"resourceType":"Patient","id":"p","name":[\#(names.joined(separator: ","))]"#
                + (words[0] == "-" ? "" : #","birthDate":"\#(words[0])""#)
                + (rest ?? "") + "}"
        }
        let message = try JSONParser.parse(Array(patient(sent[...]).utf8))
        for form in [Resource.Form.tree, .index] {
            let records: [CrossCheck.Details] = try held.split(separator: ";").map {
                let record = Record(
                    key: Array("Patient/p".utf8), value: Array(patient($0).utf8),
                    createRevision: Revision(7),
                    modRevision: Revision(7), version: 1,
                    timestamp: HybridTimestamp(microseconds: 1), terms: [])
                return CrossCheck.Details(
                    try #require(Resource(record, position: .first(of: Revision(7)), form: form)))
            }
            #expect(CrossCheck(message, records) == expected)
        }
    }

    private func withEPS(
        _ layout: ServiceLayout, refusing: Bool = false,
        _ test: @Sendable (PrescriptionClient, TestGatekeeper, TestBases) async throws -> Void
    ) async throws {
        var facades = NHSFacades(isSandbox: true)
        let base = TestBases(layout).name
        (facades.epsBase, facades.scrBase, facades.nrlBase) = (base, base, base)
        facades.eps.refused = refusing ? [EPSRule.patientMismatch.rawValue] : []
        facades.scrRefusesMismatch = refusing
        try await withServices(layout, { $0.facades = facades.all() }) { admin, gatekeeper, bases in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            try await test(eps, gatekeeper, bases)
        }
    }

    /// - Parameter body: as in `RuleRequest`.
    private func send(_ eps: PrescriptionClient, _ path: String, _ body: String? = nil) async throws
        -> FHIRReply
    {
        let bytes: [UInt8]? = try body.map {
            Array(
                String(decoding: try RuleRequest([$0], [:]).body ?? [], as: UTF8.self)
                    .replacing("000000-Y99999-00001G", with: PrescriptionClient.id(1).text).utf8)
        }
        return try await eps.admin.with(
            "spine/eps.prescriber:Y99999 spine/scr.writer spine/nrl.producer:Y05868 \(eps.rights)"
        ).send(
            body == nil ? .get : .post, FHIRClient.origin + path.replacing("|", with: "%7C"),
            ["X-Request-ID": randomResourceID(), "NHSD-End-User-Organisation-ODS": "Y05868"],
            bytes: bytes)
    }

    private let prescribe = "/fhir-prescribing/FHIR/R4/$process-message"
    private let prepare = "/fhir-prescribing/FHIR/R4/$prepare"
    private let upload = "/summary-care-record/FHIR/R4/Bundle"
    private var identifier: String { "https://fhir.nhs.uk/Id/nhs-number|\(number)" }
    private var summary: String {
        "\(upload)?composition.identifier=00000000-0000-4000-8000-000000000010&composition.subject:Patient.identifier=\(identifier)"
    }

    private func firstSection(of reply: FHIRReply) -> String {
        reply.body.items("entry").first?["resource"]?.items("section").first?["text"]?["div"]?
            .string ?? ""
    }

    @Test(arguments: ServiceLayout.allCases)
    func everyStepWarnsUntilPDSIsCorrected(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, _, _ in
            func laterSteps() async throws -> [FHIRReply] {
                [
                    try await eps.send("release", 1), try await eps.track(1),
                    try await eps.track("?nhsNumber=\(number)"),
                    try await send(eps, prepare, forBoy("$nominated")),
                ]
            }
            let first = [
                try await send(eps, prescribe, forBoy("$nominated")),
                try await eps.send("release{'parameter/3':null}", 0),
            ]
            for reply in try await first + laterSteps() {
                #expect(reply.status == 200 && reply.says(mismatch), "\(reply.issue)")
                #expect(!reply.says("Okafor") && !reply.says("1930-01"))
            }
            try await eps.register(number, asBoy)
            for reply in try await laterSteps() {
                #expect(reply.status == 200 && !reply.says("PDS"), "\(reply.issue)")
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aRefusalSparesCancellationsSuppliesAndHolders(layout: ServiceLayout) async throws {
        try await withEPS(layout, refusing: true) { eps, _, _ in
            for (path, body) in [
                (prescribe, "$nominated"), (prepare, "$nominated"), (upload, "$summary"),
            ] {
                let refused = try await send(eps, path, forBoy(body))
                #expect(refused.serviceResult == "400 INVALID_VALUE")
                #expect(refused.says("-refuse patient-mismatch"))
            }
            for serial in 1...3 { try await eps.order(serial) }
            try await eps.send("release", 1)
            try await eps.register(number, asBoy)
            #expect(try await eps.send("release", 2).serviceResult == "400 INVALID_VALUE")
            for (message, serial) in [("release", 1), ("notification", 1), ("cancellation", 3)] {
                let reply = try await eps.send(message, serial)
                #expect(reply.status == 200 && reply.says(mismatch), "\(message)")
            }
            let download = try await eps.send("release{'parameter/3':null}", 0)
            #expect(download.says("eps-refuse patient-mismatch") && !download.says("Testpatient"))
            try await eps.register()
            #expect(try await eps.download("FA001") == [2])
        }
    }

    @Test func aVeryRestrictedPatientsDetailsCannotBeGuessed() async throws {
        try await withEPS(.separate, refusing: true) { eps, _, _ in
            try await eps.register(number, ",'meta/security':[{'code':'V'}]")
            var tags: [JSONValue?] = []
            for guess in [forBoy("$nominated"), "$nominated"] {
                let reply = try await send(eps, prepare, guess)
                #expect(reply.status == 200 && reply.says("not compared"))
                tags.append(reply.body["meta"])
            }
            #expect(tags[0] == tags[1])
            #expect(try await send(eps, prescribe, forBoy("$nominated")).status == 200)
            #expect(try await !eps.track(1).says(mismatch))
            var trusted = eps
            trusted.rights = "spine/restricted"
            #expect(try await trusted.track(1).says(mismatch))
        }
    }

    @Test func aCancellationAndASignatureDoNotNeedPDS() async throws {
        try await withEPS(.separate, refusing: true) { eps, _, bases in
            try await eps.order(1)
            bases.isPDSLost.withLock { $0 = true }
            for reply in [
                try await eps.send("cancellation", 1), try await send(eps, prepare, "$nominated"),
            ] {
                #expect(reply.status == 200 && reply.says("not compared"))
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aSummaryOfAnotherPersonStartsWithAWarning(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, _, _ in
            let stored = try await send(eps, upload, forBoy("$summary"))
            #expect(stored.status == 201 && stored.says(mismatch))
            #expect(firstSection(of: try await send(eps, summary)).contains(mismatch))
            try await eps.register(number, asBoy)
            #expect(firstSection(of: try await send(eps, summary)).contains("penicillin"))
        }
    }

    @Test(arguments: ["invalidation", "notice", "unchecked"])
    func aNoticeThatIsWrittenBackIsNotStored(code: String) async throws {
        try await withFHIR { fhir in
            try await fhir.store(
                "Flag/f 'meta':{'tag':[{'system':'urn:spine:recovery','code':'\(code)'},{'code':'own'}]}"
            )
            let stored = try await fhir.get("Flag/f")
            #expect(stored.says("own") && !stored.says(code))
        }
    }

    @Test(arguments: [ServiceLayout.separate, .partitioned])
    func aReadThatCannotCheckTheNumberSaysSo(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, _, bases in
            try await eps.order(1)
            let task = "\(bases.records)Task/\(PrescriptionClient.id(1).taskID)"
            for isLost in [true, false] {
                bases.isPDSLost.withLock { $0 = isLost }
                for path in [task, task + "/_history"] {
                    let reply = try await eps.admin.get(path)
                    #expect(
                        reply.status == 200 && reply.says("could not be checked") == isLost,
                        "\(path)")
                }
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func everyReadUnderAnInvalidatedNumberSaysSoInItsBody(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, _, bases in
            let pointers = "/record-locator/producer/FHIR/R4/DocumentReference"
            try await eps.order(1)
            #expect(try await send(eps, upload, "$summary").status == 201)
            let created = try await send(
                eps, pointers, "$pointer{'subject/identifier/value':'\(number)'}")
            let pointer = try #require(created.location?.split(separator: "/").last)
            _ = try await eps.admin.run(
                "PUT Flag/f {'resourceType':'Flag','id':'f','subject':{'reference':'Patient/\(number)'}}"
            )
            func replies() async throws -> [(String, FHIRReply)] {
                var all: [(String, FHIRReply)] = []
                for path in [
                    summary, "/summary-care-record/FHIR/R4/DocumentReference?patient=\(identifier)",
                    "\(pointers)/\(pointer)", "\(pointers)?subject:identifier=\(identifier)",
                ] {
                    all.append((path, try await send(eps, path)))
                }
                let kept: [String] = [
                    "DocumentReference/scr-\(number)", "DocumentReference/scr-\(number)/_history",
                    "DocumentReference/\(pointer)", "Task/\(PrescriptionClient.id(1).taskID)",
                    "DocumentReference?patient=\(number)",
                ]
                for path in kept.map({ bases.records + $0 }) + [
                    "Patient/\(number)/$everything", "Flag?patient=\(number)",
                    "Patient/\(number)/Flag",
                ] {
                    all.append((path, try await eps.admin.get(path)))
                }
                return all
            }
            for label in ["REDACTED", "U"] {
                try await eps.register(number, ",'meta/security':[{'code':'\(label)'}]")
                let all = try await replies()
                for (path, reply) in all {
                    #expect(
                        reply.status == 200 && reply.says(invalidated) == (label != "U"), "\(path)")
                }
                #expect(firstSection(of: all[0].1).contains(invalidated) == (label != "U"))
            }
        }
    }
}
