import AccessModel
import JSON
import Primitives
import Testing

@testable import BearerTokens

@Suite struct IssuerTests {
    private static let head = "idp:\n  issuer: i\n  jwks: keys.json\n  audiences: {fhir: [a, b]}\n"

    private func grant(_ settings: String, _ members: String) throws -> SMARTGrant {
        try VerifiedToken(
            claims: try JSONParser.parse(
                Array(#"{"iss":"i","aud":"b","sub":"s","exp":1,\#(members)}"#.utf8)),
            issuer: try Issuer.parse(Array((Self.head + settings).utf8))[0]
        ).grant
    }

    @Test(arguments: [
        ("user/*.rs", "system.all.all", "system/*.rs"),
        ("user/Flag.r?_id=a", "user.all.read?_tag=x.all", "user/Flag.r?_tag=x.all&_id=a"),
        ("patient/*.rs", "user/*.rs spine/expunge spine/pds.worker", ""),
        ("user/Flag.r spine/expunge", "patient/Patient.r spine/expunge", ""),
        (
            "spine/expunge spine/nrl.consumer",
            "spine.expunge spine.nrl.consumer:RX1 spine/nrl.producer:RX1",
            "spine/expunge spine/nrl.consumer:RX1"
        ),
        (
            "spine/nrl.consumer:RX1", "spine/nrl.consumer:RX12 spine/nrl.consumer:RX1?type=1",
            "spine/nrl.consumer:RX1?type=1"
        ),
        (
            "spine/nrl.consumer:RX1?type=1",
            "spine/nrl.consumer:RX1?type=1,2 spine/nrl.consumer:RX1", ""
        ),
    ])
    func aTokenGetsNoMoreThanItsIssuerMayGrant(limit: String, scope: String, expected: String)
        throws
    {
        #expect(
            try grant("  allow: \(limit)", #""patient":"p","scope":"\#(scope)""#)
                == SMARTGrant(scope: expected, patient: "p"))
    }

    @Test func aNullClaimIsAnAbsentOne() throws {
        let allow = "  allow: user/*.rs\n"
        #expect(
            try grant(
                allow + "  forbid: act",
                #""patient":null,"nbf":null,"act":null,"scope":null,"scp":"user/Flag.r""#)
                == SMARTGrant(scope: "user/Flag.r", patient: nil))
        for claims in ["", "  claims: {nhs-number: a.b, subject: [oid, sub]}"] {
            let confined = try grant(
                allow + claims, #""patient":null,"a":{"b":null},"oid":null,"scope":"patient/*.rs""#)
            #expect(confined.scopes.isEmpty && confined.patient == nil)
        }
        #expect(throws: BearerError.self) {
            try grant(allow + "  require: {azp: '*'}", #""azp":null"#)
        }
        for value in [#""""#, "false", "[null]"] {
            #expect(throws: BearerError.self) { try grant(allow, #""patient":\#(value)"#) }
        }
    }

    @Test func aRoleWithSpacesIsOneWord() throws {
        let settings =
            "  allow: user/*.rs spine/nrl.consumer\n  claims: {scopes: 'https://a.example/x.roles'}\n  roles: {Ward clerk: user/Flag.r}"
        #expect(
            try grant(
                settings,
                #""https://a.example/x":{"roles":["Ward clerk","not user/*.rs","spine/nrl.consumer:RX1 system/*.*"]}"#
            )
                == SMARTGrant(scope: "user/Flag.r", patient: nil))
    }

    @Test(arguments: 1...20) func narrowingIsAnIntersection(seed: UInt64) {
        var chance = SeededGenerator(seed: seed)
        func scopes() -> [String] {
            (0..<3).map { _ in
                [
                    ["user/", "system/"], ["*", "Flag", "Patient"], [".r", ".rs", ".cud", ".*"],
                    ["", "?a=1", "?b=1"],
                ].map { $0.randomElement(using: &chance)! }.joined()
            }
        }
        let (token, limit) = (scopes(), scopes())
        for permission in SMARTPermissions.all.each {
            for (type, matched) in ["Flag", "Patient", "Task"].flatMap({ type in
                ["", "a", "b", "ab"].map { (type, $0) }
            }) {
                func allows(_ words: [String]) -> Bool {
                    SMARTGrant(scope: words.joined(separator: " "), patient: nil).scopes(
                        giving: permission, on: type
                    ).contains { $0.filters.allSatisfy { matched.contains($0.name) } }
                }
                #expect(
                    allows(ScopeLimit(limit).narrowing(token)) == (allows(token) && allows(limit)),
                    "\(token) \(limit)")
            }
        }
    }

    @Test(arguments: [
        ("", "line 1: idp: the setting allow is missing"),
        ("  allow: user/*.sr", "line 5: allow: user/*.sr is not a scope"),
        ("  allow: user/Pateint.r", "not a scope"),
        ("  allow: user/*.r\n  requires: {a: b}", "line 6: requires: expected one of"),
        ("  allow: user/*.r\n  require:", "expected indented"),
        ("  allow: user/*.r\n  require: {a: []}", "expected one value"),
        ("  allow: user/*.r\n  grant: user/*.c", "outside the setting allow"),
        ("  allow: user/*.r\n  claims: {patient: a, nhs-number: b}", "not both"),
        ("  allow: user/*.r\n'a\"': {}", "an issuer's name"),
    ])
    func aMistakeInTheFileIsNamed(settings: String, cause: String) {
        let error = #expect(throws: BearerError.self) {
            try Issuer.parse(Array((Self.head + settings).utf8))
        }
        #expect(error?.description.contains(cause) == true, "\(error?.description ?? "")")
    }

    private static let records: String =
        "idp:\n  issuer: i\n  jwks: keys.json\n  audiences: {records: r}\n"

    @Test(arguments: [
        (Self.records, "the setting records-roles is missing"),
        (Self.head + "  records-roles: {a: b}", "audiences needs an entry for records"),
        (Self.records + "  records-roles: {a: [b, root]}", "line 5: a: the role root is built in"),
        (Self.records + "  records-roles: {a: recovery}", "built in"),
        (Self.records + "  records-roles: {system/*.rs: b}", "a SMART scope cannot"),
        (Self.records + "  records-roles: {user.all.read: b}", "a SMART scope cannot"),
    ])
    func aMistakeInTheRolesOfTheRecordsAPIIsNamed(text: String, cause: String) {
        let error = #expect(throws: BearerError.self) { try Issuer.parse(Array(text.utf8)) }
        #expect(error?.description.contains(cause) == true, "\(error?.description ?? "")")
    }

    @Test func onlyMappedClaimsGiveRolesOnTheRecordsAPI() throws {
        let text: String = Self.records + "  records-roles: {a: [one, two], b: three}"
        let issuer = try Issuer.parse(Array(text.utf8))[0]
        let claims = try JSONParser.parse(
            Array(#"{"iss":"i","aud":"r","sub":"s","exp":1,"scope":"a three root"}"#.utf8))
        let token = try VerifiedToken(claims: claims, issuer: issuer, base: Audience.records)
        #expect(token.recordsRoles == ["one", "two"])
        #expect(throws: BearerError.self) { try VerifiedToken(claims: claims, issuer: issuer) }
    }

    @Test func aDamagedFileNeverGivesAnIssuerWithoutALimit() {
        var (chance, accepted) = (SeededGenerator(seed: 1), 0)
        for _ in 0..<500 {
            var bytes = Array((Self.head + "  allow: [user/*.r]\n  require: {typ: Bearer}\n").utf8)
            bytes[bytes.indices.randomElement(using: &chance)!] = Array(" :[{x\n*".utf8)
                .randomElement(using: &chance)!
            for issuer in (try? Issuer.parse(bytes)) ?? [] {
                accepted += 1
                #expect(
                    issuer.limit != nil && issuer.required.count == 1 && !issuer.audiences.isEmpty)
            }
        }
        #expect(accepted > 0)
    }
}
