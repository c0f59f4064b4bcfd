import JSON
import NHSRecords
import Testing

@Suite struct PatientEventTests {
    private static let number = "9990000018"
    private static let parts = [
        "gp1": "'generalPractitioner':[{'identifier':{'value':'Y11111'}}]",
        "gp1renamed": "'generalPractitioner':[{'id':'x','identifier':{'value':'Y11111'}}]",
        "gp2": "'generalPractitioner':[{'identifier':{'value':'Y22222'}}]",
        "dead": "'deceasedDateTime':'2020-01-01T12:00:00Z'",
        "deadInParis": "'deceasedDateTime':'2020-01-01T13:00:00+01:00'",
        "deadLater": "'deceasedDateTime':'2020-01-02T12:00:00Z'",
        "flagged": "'deceasedBoolean':true",
        "informal": notification("1"), "formal": notification("2"),
        "R": label("R"), "V": label("V"), "REDACTED": label("REDACTED"),
        "merged": link("9990000026"), "remerged": link("9990000034"), "dangling": link("x"),
    ]

    private static func label(_ code: String) -> String {
        "'meta':{'security':[{'code':'\(code)'}]}"
    }

    private static func link(_ id: String) -> String {
        "'link':[{'type':'replaced-by','other':{'reference':'Patient/\(id)'}}]"
    }

    private static func notification(_ code: String) -> String {
        """
        'extension':[{'url':'https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-DeathNotificationStatus',
        'extension':[{'url':'deathNotificationStatus','valueCodeableConcept':{'coding':[{'system':'urn:s','code':'\(code)'}]}}]}]
        """
    }

    /// - Parameter words: keys of `parts`, or `-` for no record.
    private func record(_ words: String) throws -> JSONObject? {
        guard words != "-" else { return nil }
        let members = try words.split(separator: " ").map { word -> String in
            let part = Self.parts[String(word)]
            return try #require(part)
        }
        let text = (["'resourceType':'Patient','id':'\(Self.number)'"] + members).joined(
            separator: ",")
        return try json("{\(text)}".replacing("'", with: "\"")).object
    }

    private func events(_ previous: String, _ written: String, latest: String? = nil) throws
        -> String
    {
        try PatientEvent.all(
            id: Self.number, previous: record(previous), written: record(written),
            latest: record(latest ?? written)
        ).map { "\($0)" }.joined(separator: " ")
    }

    @Test(arguments: [
        ("-", "", ""), ("gp1", "gp1", ""), ("gp1 dead", "-", ""), ("merged", "-", ""),
        ("-", "gp1", "changeOfGP"), ("gp1", "gp2", "changeOfGP"), ("gp1", "", "changeOfGP"),
        ("gp1", "gp1renamed", ""),
        ("", "dead", "death"), ("dead", "", "death"), ("dead", "deadLater", "death"),
        ("dead informal", "dead formal", "death"), ("dead", "deadInParis", ""),
        ("", "flagged", "death"), ("flagged", "", "death"), ("V", "V flagged", ""),
        ("gp1", "gp2 dead", "changeOfGP death"),
        ("gp1", "gp2 dead merged", "numberChange"), ("merged", "remerged", "numberChange"),
        ("gp1", "gp2 dead REDACTED", "numberChange"), ("", "dangling", "numberChange"),
        ("gp1 merged", "gp1", "changeOfGP numberChange"), ("REDACTED", "", "numberChange"),
        ("gp1", "gp1 R", ""), ("gp1 R", "gp2 R", ""), ("gp1 R", "gp1", "changeOfGP"),
        ("R", "R dead", "death"), ("R dead", "dead", ""),
        ("gp1 V", "gp2 dead V", ""), ("dead", "dead V", ""), ("dead V", "dead", "death"),
    ])
    func aWriteIsARecordChangeAndMayBeMore(previous: String, written: String, more: String) throws {
        #expect(try events(previous, written) == "recordChange" + (more.isEmpty ? "" : " " + more))
    }

    @Test(arguments: ["merged", "REDACTED", "dangling"])
    func aRecordThatPDSDoesNotShowHasNoEvents(mark: String) throws {
        #expect(try events("gp1 \(mark)", "gp2 dead \(mark)") == "")
    }

    @Test func aLaterRestrictionAppliesToPendingEvents() throws {
        #expect(try events("gp1", "gp2 dead", latest: "R") == "recordChange death")
        #expect(try events("gp1", "gp2 dead", latest: "V") == "recordChange")
        #expect(try events("gp1", "gp2 dead", latest: "REDACTED") == "recordChange")
        #expect(try events("gp1 R", "gp2 R", latest: "gp2") == "recordChange")
    }

    @Test func aPatientWithoutAnNHSNumberHasNoEvents() throws {
        let written = try record("dead")
        #expect(
            PatientEvent.all(id: "9990000019", previous: nil, written: written, latest: nil) == [])
    }
}
