import JSON
import SNOMED
import Testing

@testable import FHIRTerminology

private func include(_ property: String, _ operation: String, _ value: String) -> String {
    "{'system':'\(snomed)','filter':[{'property':'\(property)','op':'\(operation)','value':'\(value)'}]}"
}

@Suite struct ReleaseTests {
    let release: Release
    let terminology: Terminology

    init() throws {
        release = try inventedRelease()
        let stale =
            "'expansion':{'parameter':[{'name':'version','valueUri':'\(snomed)|\(snomed)/1/version/20200101'}],"
            + "'contains':[{'system':'\(snomed)','code':'100004'}]}"
        let rules = [
            "is-a": include("concept", "is-a", "100002"),
            "list": "{'system':'\(snomed)','concept':[{'code':'200001'},{'code':'999999'}]}",
            "old": include("constraint", "=", "<< 200002"),
            "not": include("concept", "is-not-a", "100002"),
            "minus": include("constraint", "=", "* MINUS << 100002"),
            "expression": include("expression", "=", "* MINUS << 100002"),
            "dotted": include("constraint", "=", "* . 100006"),
            "equal": include("concept", "=", "200002"),
            "in": include("concept", "in", "200002"),
            "child": include("concept", "child-of", "200002"),
            "leaf": include("concept", "descendent-leaf", "200002"),
            "strict": include("concept", "descendent-of", "200002"),
            "bad": include("constraint", "=", "<< 999999"),
            "vmp": "{'system':'\(dmd)','filter':[{'property':'parent','op':'=','value':'VMP'}]}",
        ]
        let valueSets = try rules.map {
            try valueSet("urn:" + $0, "'compose':{'include':[\($1)]},\(stale)")
        }
        terminology = Terminology(source: InMemoryDefinitions(valueSets, release: release))
    }

    /// `+` is a member and `-` is not; `?` marks a doubt.
    private func marks(_ matcher: CodeMatcher, _ codes: [String], in system: String = snomed) throws
        -> String
    {
        try codes.map {
            switch try matcher.judge(system: system, code: $0) {
            case .member: "+"
            case .notMember: "-"
            case .doubtful(let isMember, _): isMember ? "+?" : "-?"
            }
        }.joined(separator: " ")
    }

    @Test(arguments: [snomed, dmd])
    func belowFollowsHistoryAndReportsDoubts(spelling: String) throws {
        let matcher = try terminology.matcher(below: "100002", in: snomed)
        #expect(
            try marks(matcher, ["100002", "100005", "100001", "100004"], in: spelling) == "+ + - -")
        #expect(
            try marks(matcher, (200_001...200_006).map(String.init), in: spelling)
                == "+ + +? -? - -?")
        #expect(
            try marks(matcher, ["999999", "9.19E+07", "300001", "300002"], in: spelling)
                == "-? -? -? +")
        let written = [
            "100003:100006=100004", "100004:100006=100003", "200001:100006=100004", "200001 |Old|",
        ]
        #expect(try marks(matcher, written, in: spelling) == "+ -? +? +")
        #expect(try marks(matcher, ["100002"], in: "urn:other") == "-")
        #expect(matcher.systems == [snomed, dmd] && matcher.canDoubt)
    }

    @Test(arguments: ["urn:not", "urn:minus", "urn:expression"])
    func aRetiredCodeDoesNotEscapeAnExclusion(url: String) throws {
        let matcher = try terminology.matcher(valueSet: url)
        #expect(
            try marks(matcher, ["100004", "100005", "200001", "200004", "200005"]) == "+ - -? +? +")
        let indirect: [String] = ["200002", "200006", "200001 |Old|", "200001:100006=100004"]
        #expect(try marks(matcher, indirect) == "-? +? -? +?")
        #expect(try matcher.codes(limit: 100) == nil)
    }

    @Test func anInvalidProductKeepsItsPlaceUnderAnExclusion() throws {
        var rows = EditionRows()
        rows.add(100_001, "Moiety")
        rows.add(100_002, "Wanted", under: 100_001, isActive: false)
        rows.add(100_003, "Excluded", under: 100_001, isActive: false)
        let medicines = try Release(bytes: Release.build(snomed: nil, dmd: rows).bytes)
        let excluded: String = "[{'system':'\(dmd)','concept':[{'code':'100003'}]}]"
        let rules: JSONValue = try valueSet(
            "urn:v", "'compose':{'include':[{'system':'\(dmd)'}],'exclude':\(excluded)}")
        let matcher = try Terminology(source: InMemoryDefinitions([rules], release: medicines))
            .matcher(valueSet: "urn:v")
        #expect(try marks(matcher, ["100002", "100003"], in: dmd) == "+ -")
    }

    @Test(arguments: [
        ("equal", "+ -"), ("in", "+ -"), ("child", "- +"), ("leaf", "- +"), ("strict", "- +"),
    ])
    func aRetiredCodeInAFilterStandsForItsSuccessors(name: String, expected: String) throws {
        let matcher = try terminology.matcher(valueSet: "urn:" + name)
        #expect(try marks(matcher, ["100003", "100005"]) == expected)
    }

    @Test func anExpressionThatTheRulesCannotTestIsUndecided() throws {
        let code: String = "100003:100006=100004"
        #expect(try marks(terminology.matcher(valueSet: "urn:dotted"), [code]) == "-?")
        let found = try terminology.contains(system: snomed, code: code, valueSet: "urn:dotted")
        #expect(found != .member && found != .notMember)
        let request = query("url=urn:dotted&system=\(snomed)&code=\(code)")
        #expect(failure { try terminology.perform(.validateInValueSet, request) } == .notSupported)
    }

    @Test(arguments: ["urn:is-a", "urn:old", "urn:not", "urn:minus"])
    func anExpressionThatIsNotFoundBelowARootIsDoubted(url: String) throws {
        let expected: String = ["urn:not", "urn:minus"].contains(url) ? "+?" : "-?"
        #expect(try marks(terminology.matcher(valueSet: url), ["100004:100006=100003"]) == expected)
    }

    @Test(arguments: ["isa/100002", "ecl/<<100002", "ecl/<< 100002 |Penicillin|"])
    func theVersionOfAnImplicitValueSetIsThatOfItsCodeSystem(form: String) throws {
        let loaded: String = try #require(release.edition(system: snomed)).version
        let other: String = "\(snomed)/1/version/20200101"
        for start in [snomed, loaded] {
            let url: String = "\(start)?fhir_vs=\(form)"
            let matcher: CodeMatcher = try terminology.matcher(valueSet: "\(url)|\(loaded)")
            #expect(try marks(matcher, ["100003", "100004"]) == "+ -")
            #expect(failure { try terminology.matcher(valueSet: "\(url)|\(other)") } == .notFound)
        }
    }

    @Test func onlyAnOpenRuleForTheCodesSystemNeedsTheRelease() throws {
        struct Unreadable: DefinitionSource, Error {
            func definition(_ type: String, url: String, version: String?) throws -> JSONValue? {
                guard url == "urn:listed" else { return nil }
                return try valueSet(
                    url,
                    "'compose':{'include':[{'system':'\(snomed)','concept':[{'code':'100003'}]}]}")
            }
            func requireRelease() throws { throw self }
        }
        let unreadable = Terminology(source: Unreadable())
        let below: String = "\(snomed)?fhir_vs=isa/100002"
        func test(_ system: String, _ url: String, needsRelease: Bool = true) throws -> Membership {
            try unreadable.contains(
                system: system, code: "100003", valueSet: url, needsRelease: needsRelease)
        }
        #expect(throws: Unreadable.self) { try test(snomed, below) }
        #expect(try test(snomed, below, needsRelease: false) != .member)
        #expect(try test("urn:other", below) == .notMember)
        #expect(try test(snomed, "urn:listed") == .member)
    }

    @Test func aCatalogueWithADamagedCountIsRefused() throws {
        func catalogue(_ count: String) throws -> ReleaseCatalogue {
            let sha256 = String(repeating: "a", count: 64)
            let entry: String = "{'sha256':'\(sha256)','bytes':1,'counts':[\(count),0,0]}"
            return try ReleaseCatalogue(
                decoding: json("{'format':1,'releases':[\(entry)]}").serialized())
        }
        #expect(failure { try catalogue("1") } == nil)
        #expect(failure { try catalogue("-1") } == .invalid)
    }

    @Test func aRootCountsInBothEditionsAndStandsForItsSuccessors() throws {
        let codes = ["100003", "100005", "300001", "300002", "100002", "100004"]
        #expect(try marks(terminology.matcher(below: "100003", in: snomed), codes) == "+ + + + - -")
        #expect(try marks(terminology.matcher(below: "VMP", in: dmd), codes) == "- + + + - -")
        #expect(try marks(terminology.matcher(above: "300001", in: dmd), codes) == "+ + + + + -")
        #expect(try marks(terminology.matcher(below: "200002", in: snomed), codes) == "+ + + + - -")
        #expect(try marks(terminology.matcher(valueSet: "urn:old"), ["100005", "100004"]) == "+ -")
        #expect(
            try marks(terminology.matcher(valueSet: "urn:list"), ["100003", "999999", "888888"])
                == "+ + -")
    }

    @Test func theListOfCodesIsThatOfTheVerdicts() throws {
        let all = release.editions.flatMap { $0.allConcepts.map($0.code) } + ["999999"]
        var matchers = try ["is-a", "list", "old", "vmp"].map {
            try terminology.matcher(valueSet: "urn:" + $0)
        }
        for root in all.dropLast() {
            matchers += try [
                terminology.matcher(below: root, in: snomed),
                terminology.matcher(above: root, in: dmd),
            ]
        }
        for matcher in matchers {
            let members = try all.filter { try matcher.judge(system: dmd, code: $0).isMember }
            let expected = Set(members.flatMap { [snomed + $0, dmd + $0] })
            #expect(try matcher.codes(limit: expected.count)?.map(+).sorted() == expected.sorted())
            #expect(try matcher.codes(limit: expected.count - 1) == nil)
        }
    }

    @Test func aMatcherRefusesWhatItCannotEvaluate() throws {
        #expect(failure { try terminology.matcher(below: "999999", in: snomed) } == .codeInvalid)
        #expect(failure { try terminology.matcher(below: "1", in: "urn:missing") } == .notFound)
        #expect(failure { try terminology.matcher(valueSet: "urn:bad") } == .invalid)
        let part = try json(
            "{'resourceType':'CodeSystem','url':'urn:p','content':'fragment','concept':[{'code':'a'}]}"
        )
        let stored = try drugs([
            part, valueSet("urn:v", "'compose':{'include':[{'system':'urn:p'}]}"),
        ])
        #expect(failure { try stored.matcher(below: "a", in: "urn:p") } == .notFound)
        #expect(failure { try stored.matcher(valueSet: "urn:v") } == .notFound)
    }

    @Test func onlyAStoredSystemCanLackANewerCode() throws {
        let stored = try drugs()
        let codes = ["amoxicillin", "aspirin", "new"]
        #expect(
            try marks(stored.matcher(below: "antibiotic", in: "urn:d"), codes, in: "urn:d")
                == "+ - -?")
        let builtIn = try stored.matcher(valueSet: "http://hl7.org/fhir/ValueSet/name-use")
        #expect(try marks(builtIn, ["old", "new"], in: "http://hl7.org/fhir/name-use") == "+ -")
        #expect(!builtIn.canDoubt)
    }

    @Test func validationUsesTheReleaseAndWarnsOfANewerCode() throws {
        func test(_ code: String, _ url: String = "urn:is-a") throws -> String {
            let found = try terminology.contains(system: snomed, code: code, valueSet: url)
            let response = try terminology.perform(
                .validateInValueSet, query("url=\(url)&system=\(snomed)&code=\(code)"))
            #expect(response.output("result") == String(found == .member), "\(code)")
            return found == .member ? "+" : found == .notMember ? "-" : "?"
        }
        let codes = [
            "100003", "100004", "200001", "22298006", "22298007", "100003:100006=100004",
            "100003:100004=100004",
        ]
        #expect(try codes.map { try test($0) }.joined() == "+--?-+-")
        #expect(
            try ["200001", "999999", "22298006"].map { try test($0, "urn:list") }.joined() == "+?-")
        #expect(
            try terminology.contains(system: snomed, code: "100004", valueSet: "urn:bad") != .member
        )
        #expect(try terminology.subsumes(system: dmd, "100003", "300001"))
        #expect(try !terminology.subsumes(system: snomed, "100003", "100002"))
    }

    @Test func implicitValueSetsAreSearchedAndPaged() throws {
        let url = "url=\(snomed)?fhir_vs"
        let all = try terminology.codes(url + "=isa/100001")
        #expect(
            try (0..<3).flatMap {
                try terminology.codes(url + "=isa/100001&count=2&offset=\(2 * $0)")
            } == all)
        #expect(all.sorted() == (100_001...100_005).map(String.init))
        #expect(try terminology.codes(url + "&filter=amox") == ["100003", "100005"])
        #expect(try terminology.codes(url + "&filter=100004") == ["100004"])
        #expect(try terminology.codes(url + "=ecl/<! 100002 |Penicillin|") == ["100003"])
        #expect(try terminology.codes(url + "=ecl/%3C%21+100002") == ["100003"])
        #expect(try terminology.codes(url + "=refset/\(SCTID.possiblyEquivalentTo)") == ["200003"])
        #expect(try terminology.codes("url=urn:vmp&filter=caps") == ["100005"])
    }

    @Test func associationsAreImplicitConceptMaps() throws {
        func targets(_ text: String) throws -> [String] {
            let url = "url=\(snomed)?fhir_cm=\(SCTID.sameAs)&system=\(snomed)&"
            return try terminology.perform(.translate, query(url + text)).items("parameter")
                .flatMap { $0.items("part") }.filter { $0["name"] == "concept" }.compactMap(
                    \.valueText)
        }
        #expect(try targets("code=200001") == ["100003"])
        #expect(try targets("code=100004&reverse=true") == ["200005"])
        #expect(try targets("code=200004") == [])
    }

    @Test func theCacheFollowsASwitchAndKeepsNoRelease() throws {
        let cache = TerminologyCache()
        let url = "\(snomed)?fhir_vs=ecl/<<100002"
        func test(_ release: Release?) throws -> Membership {
            try Terminology(source: InMemoryDefinitions(release: release), cache: cache)
                .contains(system: snomed, code: "100004", valueSet: url)
        }
        #expect(try test(nil) == .unknown("CodeSystem \(snomed) is not loaded."))
        #expect(try test(release) == .notMember)
        weak var edition: Edition?
        do {
            let later = try inventedRelease(isLater: true)
            edition = later.snomed
            #expect(try test(later) == .member)
        }
        #expect(edition == nil)
        #expect(try test(release) == .notMember)
    }

    @Test func theReleaseIsAskedForOnlyWhenItIsNeeded() throws {
        struct Unavailable: DefinitionSource, Error {
            func definition(_ type: String, url: String, version: String?) -> JSONValue? { nil }
            func release() throws -> Release? { throw self }
        }
        let terminology = Terminology(source: Unavailable())
        #expect(try terminology.codes("url=http://hl7.org/fhir/ValueSet/name-use").count == 7)
        #expect(throws: Unavailable.self) {
            try terminology.contains(system: snomed, code: "100001", valueSet: snomed + "?fhir_vs")
        }
    }

    @Test func capabilitiesNameTheEditions() throws {
        let systems = try terminology.capabilities().items("codeSystem")
        #expect(systems.first { $0["uri"]?.string == dmd }?["version"] == [["code": "20260101"]])
    }
}
