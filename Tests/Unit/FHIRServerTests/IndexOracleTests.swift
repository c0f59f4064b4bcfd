import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

/// Compares the index with the evaluation of every resource, on random resources, writes and queries.
@Suite struct IndexOracleTests {
    struct Chance {
        var generator: SeededGenerator
        var observations = 30
        mutating func below(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }
        mutating func pick(_ choices: String...) -> String { choices[below(choices.count)] }

        mutating func date() -> String {
            pick("2020", "2021")
                + pick("", "-02", "-02-28", "-12-31", "-12-31T23:59:59Z", "-03-01T00:30:00+01:00")
        }
        mutating func number() -> String {
            pick("0", "-1.5", "0.001", "1", "1.04", "1.05", "20", "1000", "1e3")
        }
        mutating func word() -> String {
            pick("a", "ab", "Ab", "áb c", "b", String(repeating: "x", count: 300) + pick("y", "z"))
        }
        mutating func name() -> String {
            (0...below(3)).map { _ in
                pick("a", "ab", "Áb", "b", "1", "a1", "1b", String(repeating: "x", count: 31))
                    + pick("", "", " ", "-", "’", "–", ". ")
            }.joined()
        }
        mutating func prefix() -> String {
            pick("", "eq", "ne", "gt", "lt", "ge", "le", "sa", "eb", "ap")
        }
        mutating func unit() -> String { pick("g", "mg", "kg", "m", "Cel", "K") }
        mutating func token() -> String { pick("", "|", "urn:a|", "urn:b|") + word() }
        mutating func patient() -> String { "p\(below(8))" }

        mutating func resource() -> String {
            let coding =
                "{" + pick("", "'system':'urn:a',", "'system':'urn:b',") + "'code':'\(word())'}"
            guard below(4) > 0 else {
                return "Patient/\(patient()) 'name':[{'family':'\(name())','given':['\(word())']}]"
                    + pick("", ",'gender':'male'", ",'gender':'other'")
            }
            let time = pick(
                "", ",'effectiveDateTime':'\(date())'", ",'effectivePeriod':{'start':'\(date())'}",
                ",'effectivePeriod':{'end':'\(date())'}",
                ",'effectivePeriod':{'start':'\(date())','end':'\(date())'}")
            let quantity =
                "{'value':\(number())\(pick("", ",'comparator':'\(pick(">", "<", ">=", "<="))'")),'system':'http://unitsofmeasure.org','code':'\(unit())'}"
            let reference =
                pick(
                    "Patient/", "Patient/", "Group/", "http://h/fhir/Patient/", "http://o/Patient/")
                + patient()
            return
                "Observation/o\(below(observations)) 'status':'\(pick("final", "amended"))','code':{'coding':[\(coding)]},"
                + "'subject':{'reference':'\(reference)'}\(time)"
                + pick("", ",'valueQuantity':\(quantity)", ",'valueString':'\(word())'")
        }

        mutating func item(of type: String) -> (String, String) {
            if type == "Patient" {
                switch below(5) {
                case 0: return ("gender" + pick("", ":not"), pick("male", "other", "male,other"))
                case 1:
                    let (name, value) = item(of: "Observation")
                    return ("_has:Observation:subject:" + name, value)
                case 2, 3: return (pick("name", "family", "family:contains"), name())
                default: return ("name" + pick("", ":exact", ":contains"), word())
                }
            }
            switch below(12) {
            case 0: return ("code" + pick("", "", ":not"), token() + pick("", "," + token()))
            case 1: return ("code", pick("urn:a|", "urn:b|"))
            case 2: return ("status", pick("final", "amended"))
            case 3, 4: return ("date", prefix() + date())
            case 5, 6:
                return (
                    "value-quantity",
                    prefix() + number()
                        + pick("", "||" + unit(), "|http://unitsofmeasure.org|" + unit())
                )
            case 7:
                return (
                    pick("subject", "patient"),
                    pick("", "Patient/", "http://o/Patient/") + patient()
                )
            case 8: return ("subject:Patient.name", pick(word(), name()))
            case 9: return ("code-value-quantity", token() + "$" + prefix() + number())
            case 10:
                return ("_lastUpdated", prefix() + "2024-03-01T00:0\(below(3)):\(10 + below(50))Z")
            default: return ("value-string" + pick("", ":exact", ":contains"), word())
            }
        }
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func theIndexFindsWhatAScanFinds(seed: UInt64)
        async throws
    {
        var settings = FHIRServerSettings()
        settings.validation = .off
        try await withFHIR(settings) { fhir in
            var chance = Chance(generator: SeededGenerator(seed: seed))
            for _ in 0..<30 { try await fhir.store(chance.resource()) }
            try await fhir.index(recordsMax: 7)
            var nonEmpty = 0
            for round in 0..<5 {
                let past = try fhir.service.reader().revision
                for _ in 0..<12 {
                    try await fhir.store(chance.resource())
                    // Key-value writes bypass the FHIR layer, and leave their records pending.
                    let key = Bytes("Observation/o\(chance.below(30))".utf8)
                    if chance.below(4) == 0 {
                        try fhir.service.apply(
                            TxnRequest(success: [.deleteRange(DeleteRangeRequest(range: .key(key)))]
                            ))
                    }
                    if chance.below(4) == 0, let record = try fhir.service.reader().record(key) {
                        try fhir.service.apply(
                            TxnRequest(success: [.put(PutRequest(key: key, value: record.value))]))
                    }
                }
                if round == 1 {
                    // Even seeds are searched while an index of another extractor is replaced.
                    if seed % 2 == 0 { try fhir.forgeIndex() }
                    try await fhir.index(steps: 3, recordsMax: 7)
                } else if round == 3 || chance.below(2) == 0 {
                    try await fhir.index()
                }
                let reader = try fhir.service.reader()
                let revision = chance.below(2) == 0 ? past : nil
                // Small limits make the search probe, stream, and evaluate chains lazily.
                var limits = SearchLimits()
                (limits.workMax, limits.probeRows, limits.innerMatchesMax) = (
                    1 << 40, [1, 4, 256][chance.below(3)], [1, 1000][chance.below(2)]
                )
                let indexed = try SearchView(reader, at: revision, limits: limits)
                let plain = try SearchView(reader, at: revision)
                plain.ignoreIndex()
                indexed.matchesWholeNames = round == 4
                plain.matchesWholeNames = round == 4
                try #require(indexed.isIndexed || seed % 2 == 0 && round < 3)
                for _ in 0..<120 {
                    let type = chance.pick("Observation", "Observation", "Observation", "Patient")
                    var items = (0...chance.below(2)).map { _ in chance.item(of: type) }
                    if chance.below(3) == 0 {
                        items.append(
                            (
                                "_sort",
                                type == "Patient"
                                    ? "family" : chance.pick("-date", "date", "-_lastUpdated")
                            ))
                    }
                    let expected = try Self.run(type, items, plain, pageSize: 1_000)
                    #expect(
                        try Self.run(type, items, indexed, pageSize: 3 + chance.below(20))
                            == expected, "\(type) \(items)")
                    if !expected.isEmpty { nonEmpty += 1 }
                }
            }
            #expect(nonEmpty > 150)
        }
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func sortedPagesAreThoseOfAFullSort(seed: UInt64)
        async throws
    {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            var chance = Chance(generator: SeededGenerator(seed: seed), observations: 400)
            for _ in 0..<200 { try await fhir.store(chance.resource()) }
            let past = try fhir.service.reader().revision
            for _ in 0..<10 { try await fhir.store(chance.resource()) }
            let reader = try fhir.service.reader()
            var limits = SearchLimits()
            (limits.workMax, limits.probeRows) = (1 << 40, 1)
            var walks = 0
            for round in 0..<40 {
                let revision = round % 2 == 0 ? past : nil
                let indexed = try SearchView(reader, at: revision, limits: limits)
                let plain = try SearchView(reader, at: revision)
                plain.ignoreIndex()
                let type = round % 5 == 0 ? "Patient" : "Observation"
                let code =
                    type == "Patient"
                    ? chance.pick("name", "phonetic", "gender")
                    : chance.pick("date", "date", "code", "value-string")
                var items = (0..<chance.below(2)).map { _ in chance.item(of: type) }
                if code == "date", chance.below(2) == 0 {
                    items.append(("date", chance.prefix() + chance.date()))
                }
                items.append(("_sort", chance.pick("", "-") + code + chance.pick("", "", ",-_id")))
                if round % 4 < 3 { indexed.preferIndexOrder() }
                let expected = try Self.run(type, items, plain, pageSize: 1_000)
                let pageSize = 1 + expected.count / 8
                #expect(
                    try Self.run(type, items, indexed, pageSize: pageSize) == expected, "\(items)")
                if indexed.plan.description.contains("index-order") { walks += 1 }
            }
            #expect(walks > 20)
        }
    }

    @Test func namePairsAndNarrowingFindWhatAScanFinds() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            var chance = Chance(generator: SeededGenerator(seed: 1))
            for number in 0..<100 {
                // Every tenth has too many pairs.
                let names: [String] = (0..<(number % 10 == 0 ? 8 : 1)).map { _ in
                    "{'family':'\(chance.name())','given':['\(chance.name())']}"
                }
                try await fhir.store(
                    "Patient/p\(number) 'name':[\(names.joined(separator: ","))],'birthDate':'\(1900 + chance.below(99))',"
                        + "'gender':'\(chance.pick("male", "female", "other"))'")
            }
            let plain = try SearchView(fhir.service.reader())
            plain.ignoreIndex()
            var (limits, paired, sieved) = (SearchLimits(), 0, 0)
            for round in 0..<150 {
                limits.probeRows = [2, 8, 256][chance.below(3)]
                let indexed = try SearchView(fhir.service.reader(), limits: limits)
                var items = [("_sort", chance.pick("_id", "_lastUpdated", "-_lastUpdated"))]
                if round % 3 == 0 {
                    items += [
                        ("birthdate", "gt19\(20 + chance.below(70))"),
                        ("gender", chance.pick("male", "female,other")),
                    ]
                } else {
                    items.append(
                        (
                            "given" + chance.pick("", "", ":exact"),
                            chance.name() + chance.pick("", ",aba")
                        ))
                }
                items.append(
                    (
                        chance.pick("family", "family", "family:contains"),
                        String(chance.name().prefix(1 + chance.below(4)))
                    ))
                let expected = try Self.run("Patient", items, plain, pageSize: 1_000)
                #expect(
                    try Self.run("Patient", items, indexed, pageSize: 9) == expected, "\(items)")
                let plan = expected.isEmpty ? "" : indexed.plan.description
                if plan.contains("name-pairs") { paired += 1 }
                if plan.contains("lookup Patient:intersection") { sieved += 1 }
            }
            #expect(paired > 5 && sieved > 0, "\(paired) \(sieved)")
        }
    }

    static func run(
        _ type: String, _ items: [(String, String)], _ view: SearchView, pageSize: Int
    ) throws -> [VersionPosition] {
        (view.base, view.now) = ("http://h/fhir", 1_700_000_000_000_000)
        var search = Search(view, types: [type])
        for (name, value) in items { try #require(try search.add(name, value)) }
        var (positions, cursor) = ([VersionPosition](), Search.Cursor?.none)
        repeat {
            let page = try search.page(from: cursor, count: pageSize, bytesMax: .max)
            positions += page.matches.map(\.position)
            cursor = page.next
        } while cursor != nil
        if view.isIndexed, positions.count > 2 {
            let skipped = positions.count / 2
            let page = try search.page(from: .offset(skipped), count: 2, bytesMax: .max)
            #expect(
                page.matches.map(\.position) == Array(positions[skipped...].prefix(2)), "\(items)")
        }
        if view.isIndexed { #expect(try search.count() == positions.count, "\(items)") }
        return positions
    }
}
