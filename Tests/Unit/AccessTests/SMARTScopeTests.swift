import AccessModel
import Primitives
import Testing

@Suite struct SMARTScopeTests {
    private static let valid = [
        ("patient/Observation.rs", "patient/Observation.rs"), ("user/*.cruds", "user/*.cruds"),
        ("system/Patient.read", "system/Patient.rs"), ("system/*.write", "system/*.cud"),
        ("user/Patient.*", "user/Patient.cruds"), ("system/Task.d", "system/Task.d"),
        (
            "user/Flag.read?a=http://x.example/y|z&b=c=d",
            "user/Flag.rs?a=http://x.example/y|z&b=c=d"
        ),
    ]

    @Test(arguments: valid) func scopesOfBothVersionsAreParsed(text: String, meaning: String) {
        #expect(SMARTScope(text)?.description == meaning)
    }

    @Test(arguments: [
        "", "openid", "launch/patient", "system/*", "system/*.", "system/.r", "system/*.sr",
        "system/*.rr",
        "system/*.dus", "system/*.READ", "System/*.r", "system/patient.r", "system/Pat*.r",
        "system/*.r?",
        "system/*.r?a", "system/*.r?a=", "system/*.r?=b", "system/*.r?a=b&", "system/Tas\u{212A}.r",
        "system/*.r?a=" + String(repeating: "b", count: 1_024),
    ])
    func malformedScopesGrantNothing(text: String) {
        #expect(SMARTGrant(scope: text, patient: "p").scopes == [])
    }

    @Test func aGrantIsTheUnionOfItsScopes() {
        let grant = SMARTGrant(
            scope: "user/*.r  system/Task.s patient/*.u user/Flag.d?a=b", patient: "p")
        #expect(grant.allowsAll([.read, .search], of: "Task") && grant.allowsAll(.read, of: nil))
        #expect(!grant.allowsAll(.search, of: "Flag") && !grant.allowsAll(.search, of: nil))
        #expect(!grant.allowsAll(.update, of: "Task") && !grant.allowsAll(.delete, of: "Flag"))
        #expect(grant.scopes(giving: .update, on: "Task").map(\.description) == ["patient/*.u"])
        #expect(
            SMARTGrant(reads: true, writes: false, mayExpunge: false).scopes.map(\.description) == [
                "system/*.rs"
            ])
        #expect(
            SMARTGrant(reads: false, writes: true, mayExpunge: false).scopes.map(\.description) == [
                "system/*.cud"
            ])
    }

    @Test func noWildcardImpliesExpunge() {
        #expect(!SMARTGrant(scope: "system/*.* user/*.cruds spine/*", patient: nil).mayExpunge)
        #expect(SMARTGrant(scope: "spine/expunge", patient: nil).mayExpunge)
        #expect(!SMARTGrant(scope: "spine/expunge patient/*.r", patient: "p").mayExpunge)
    }

    @Test func mutatedClaimsGrantOnlyWhatTheySay() {
        var generator = SeededGenerator(seed: 22)
        func below(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }
        let symbols = Array("cruds*./?&= \0é".utf8)
        var granted = 0
        for _ in 0..<5_000 {
            var bytes = Array(Self.valid[below(Self.valid.count)].0.utf8)
            for _ in 0...below(2) {
                let index = below(bytes.count)
                switch below(3) {
                case 0: bytes.remove(at: index)
                case 1: bytes[index] = symbols[below(symbols.count)]
                default: bytes.insert(symbols[below(symbols.count)], at: index + 1)
                }
            }
            let text = String(decoding: bytes, as: UTF8.self)
            #expect(fuzzScopes(bytes), "\(text)")
            granted += SMARTGrant(scope: text, patient: "p").scopes.count
        }
        #expect((500...4_000).contains(granted))
    }
}
