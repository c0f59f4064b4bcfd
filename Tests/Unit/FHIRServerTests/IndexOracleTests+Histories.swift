import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

extension IndexOracleTests.Chance {
    /// Adds what the markers of extractor version 5 and `$match` depend on. Some resources are invalid.
    fileprivate mutating func unusualResource() -> String {
        switch below(6) {
        case 0:
            return "Patient/\(pick(patient(), "9990000018", "9990000026")) \(person())"
                + pick("", ",'gender':'male'", ",'address':[{'postalCode':'\(name())'}]")
        case 1:
            return "Observation/o\(below(observations)) "
                + pick("'code':{'text':'a'},'subject':{'display':'b'}", "'status':'final'")
                + ",'effectiveDateTime':'\(date())','effectivePeriod':{'start':'\(date())'}"
                + ",'valueQuantity':[{'value':\(number())},{'value':\(number())}]"
        case 2:
            let parts: [String] = (0...below(2)).map { _ in
                "{'code':{'coding':[{'code':'\(pick("a", "b"))'}]},'valueQuantity':{'value':\(number())}}"
            }
            return
                "Observation/o\(below(observations)) 'component':[\(parts.joined(separator: ","))]"
        default: return resource()
        }
    }

    fileprivate mutating func person() -> String {
        let names: [String] = (0..<2).map { _ in
            pick("Ash", "Ashe", "Mac Ash", "Macash", "Ada", "A", "Birch")
        }
        return "'name':[{'family':'\(names[0])','given':['\(names[1])']}],"
            + "'birthDate':'\(pick("1980-03-01", "1980-01-03", "1981-03-01", "1950-03-01"))'"
    }

    fileprivate mutating func query(of type: String) -> [(String, String)] {
        let more: [(String, String)] = (0..<below(2)).map { _ in item(of: type) }
        let missing: String = pick("true", "false")
        guard type == "Observation" else {
            return more + [
                below(2) == 0
                    ? ("address-postalcode", name())
                    : (pick("gender", "name", "phonetic") + ":missing", missing)
            ]
        }
        switch below(8) {
        case 0: return more + (0..<2 + below(2)).map { _ in ("date", prefix() + date()) }
        case 1:
            let units: [String] = ["", "", "||g", "|http://unitsofmeasure.org|" + unit()]
            return more
                + (0..<2).map { _ in ("value-quantity", prefix() + number() + units[below(4)]) }
        case 2, 3:
            let code = pick("date", "code", "subject", "value-quantity", "code-value-quantity")
            return more + [(code + ":missing", missing), ("_sort", pick("date", "_lastUpdated"))]
        case 4:
            let values: [String] = (0...below(2)).map { _ in
                pick("a", "b") + "$" + prefix() + number()
            }
            return more + [
                (pick("combo", "component") + "-code-value-quantity", values.joined(separator: ","))
            ]
        case 5:
            let filter = pick("status ne final", "code ne a", "not(code eq a)", "not(date ge 2021)")
            return more + [("_filter", filter)]
        case 6: return more + [("_sort", pick("", "-") + "value-quantity")]
        default: return more + [item(of: type)]
        }
    }
}

extension IndexOracleTests {
    /// Searches after each step of a history that begins at an earlier cluster level.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aHistoryLeavesTheIndexExact(seed: UInt64)
        async throws
    {
        try await withFHIR { (fhir: FHIRClient) in
            var chance = Chance(generator: SeededGenerator(seed: seed))
            fhir.service.setClusterLevel(.five)
            for _ in 0..<40 { try await fhir.store(chance.unusualResource()) }
            try await fhir.index()
            var (nonEmpty, packedSearches) = (0, 0)
            for step in 0..<30 {
                if step == 3 { fhir.service.setClusterLevel(.six) }
                let past: Revision? = try await Self.change(fhir, &chance)
                let reader = try fhir.service.reader()
                nonEmpty += try Self.compare(reader, at: chance.below(2) == 0 ? past : nil, &chance)
                if try reader.derivedState()?.packing != nil { packedSearches += 1 }
            }
            #expect(nonEmpty > 100 && packedSearches > 5, "\(nonEmpty) \(packedSearches)")
        }
    }

    @Test func aSortedRangeKeepsAResourceWhoseValuesMeetOneBoundEach() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await fhir.store(
                """
                Observation/both 'effectiveDateTime':'2019-01-01','effectiveInstant':'2023-01-01T00:00:00Z'
                Observation/within 'effectiveDateTime':'2021-01-01'
                """)
            let (indexed, plain) = try (
                SearchView(fhir.service.reader()), SearchView(fhir.service.reader())
            )
            indexed.preferIndexOrder()
            plain.ignoreIndex()
            for order in ["date", "-date"] {
                let items = [("date", "ge2020"), ("date", "lt2022"), ("_sort", order)]
                let expected = try Self.run("Observation", items, plain, pageSize: 10)
                #expect(expected.count == 2)
                #expect(try Self.run("Observation", items, indexed, pageSize: 1) == expected)
            }
        }
    }

    /// - Returns: the revision before it, if that can still be searched.
    private static func change(_ fhir: FHIRClient, _ chance: inout Chance) async throws -> Revision?
    {
        let (service, before) = (fhir.service, try fhir.service.reader())
        let key = Bytes(chance.pick("Observation/o\(chance.below(30))", "Patient/p1").utf8)
        switch chance.below(8) {
        case 0, 1: for _ in 0..<6 { try await fhir.store(chance.unusualResource()) }
        case 2:
            // Key-value writes leave their records pending.
            let put = try before.record(key).map { PutRequest(key: key, value: $0.value) }
            let other = Bytes("Observation/o\(chance.below(30))".utf8)
            try service.apply(
                TxnRequest(success: [.deleteRange(DeleteRangeRequest(range: .key(other)))]))
            if let put { try service.apply(TxnRequest(success: [.put(put)])) }
        case 3:
            try service.apply(.expunge(key: key), nil)
            return nil
        default:
            try await fhir.index(steps: 1, recordsMax: 25)
            var policy = PackingPolicy()
            policy.rowsMax = 1 + chance.below(400)
            let reader = try service.reader()
            if service.status.clusterLevel >= .five, let state = try reader.derivedState(),
                state.cursor == nil
            {
                _ = try await service.submit(
                    reader.nextPackingCommand(policy)
                        ?? .pack(epoch: (state.packing?.epoch ?? 0) + 1, rows: 0))
            }
        }
        return before.revision
    }

    /// - Returns: how many of the searches had matches.
    private static func compare(
        _ reader: RecordReader, at revision: Revision?, _ chance: inout Chance
    )
        throws -> Int
    {
        var limits = SearchLimits()
        (limits.workMax, limits.probeRows) = (1 << 40, [1, 4, 256][chance.below(3)])
        let indexed = try SearchView(reader, at: revision, limits: limits)
        let plain = try SearchView(reader, at: revision)
        plain.ignoreIndex()
        try #require(indexed.isIndexed)
        var nonEmpty = 0
        for _ in 0..<10 {
            let type = chance.pick("Observation", "Observation", "Observation", "Patient")
            let items = chance.query(of: type)
            let expected = try run(type, items, plain, pageSize: 1_000)
            let found = try run(type, items, indexed, pageSize: 5 + chance.below(20))
            #expect(found == expected, "\(type) \(items)")
            if !expected.isEmpty { nonEmpty += 1 }
        }
        let person = try json("{\(chance.person())}".replacing("'", with: "\""))
        let match = try PatientMatch(person.object ?? JSONObject())
        let graded: [[String]] = try [indexed, plain].map { view in
            try match.candidates(in: view).map { "\($0.patient.key.id) \($0.score)" }
        }
        #expect(graded[0] == graded[1], "\(person)")
        return nonEmpty
    }
}
