import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing
import Transfers

/// A plain base is the oracle of a partitioned one.
@Suite struct PartitionOracleTests {
    private typealias Chance = IndexOracleTests.Chance

    private func criteria(_ chance: inout Chance, _ type: String) -> String {
        let (name, value) = chance.item(of: type)
        // The two bases have different clocks.
        if name.hasSuffix("_lastUpdated") { return name + chance.pick("=ge2024", "=lt2024") }
        return name + "="
            + value.utf8.map {
                $0 >= 0x80 || " +[{".utf8.contains($0)
                    ? "%" + Hex.encode([$0]) : String(Unicode.Scalar($0))
            }.joined()
    }

    private func search(_ chance: inout Chance) -> String {
        let type = chance.pick("Observation", "Observation", "Patient")
        let options =
            type == "Patient"
            ? [
                chance.pick("", "_sort=family", "_sort=-gender,given"),
                chance.pick("", "_revinclude=Observation:subject", "_revinclude=*"),
            ]
            : [
                chance.pick(
                    "", "", "_sort=date", "_sort=-date", "_sort=status,-value-quantity",
                    "_sort=-_lastUpdated", "_sort=-code,_id", "_sort=status,-_lastUpdated",
                    "_sort=subject:Patient.family"),
                chance.pick(
                    "", "", "_include=Observation:subject", "patient=\(chance.patient())",
                    "subject=\(chance.patient())", "_id=o1,o2,o3,o4"),
            ]
        let form = [
            "_count=\(2 + chance.below(9))",
            chance.pick("", "", "_total=accurate", "_offset=3", "_summary=count"),
        ]
        return "GET \(type)?"
            + ((0..<chance.below(3)).map { _ in criteria(&chance, type) } + options + form).filter {
                $0 != ""
            }.joined(separator: "&")
    }

    private func write(_ chance: inout Chance) -> String {
        let put = BasePair.put(chance.resource())
        switch chance.below(10) {
        case 0: return "DELETE Observation/o\(chance.below(30))"
        case 1: return "DELETE Observation?" + criteria(&chance, "Observation")
        case 3:
            return
                "PATCH Observation/o\(chance.below(30)) [{'op':'replace','path':'/status','value':'amended'}]"
        case 4:
            let type = String(put.dropFirst(4).prefix { $0 != "/" })
            return "PUT \(type)?\(criteria(&chance, type)) \(put.drop { $0 != "{" })"
        default: return put
        }
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func generatedRequests(seed: UInt64) async throws
    {
        // With few inner matches, chains filter instead of driving the search.
        try await BasePair.with(
            partitions: 1 + Int(seed), { if seed % 2 == 0 { $0.limits.search.innerMatchesMax = 2 } }
        ) { pair in
            var chance = Chance(generator: SeededGenerator(seed: seed))
            var (written, found) = (0, 0)
            for _ in 0..<3 {
                for _ in 0..<30 where try await pair.write(write(&chance)) { written += 1 }
                for _ in 0..<30 { found += try await pair.read(search(&chance)) }
                for path in [
                    "_history?_count=7", "Patient/_history?_summary=count",
                    "Observation/o\(chance.below(30))/_history?_count=1",
                    "Observation/o\(chance.below(30))", "Patient/\(chance.patient())/*", "$export",
                ] {
                    try await pair.read("GET " + path)
                }
                try await pair.read(
                    "GET Observation/$lastn?patient=p1,p2,p3&_count=2", isOrdered: false)
            }
            #expect(written > 45 && found > 200)
        }
    }

    private func entry(_ chance: inout Chance) -> String {
        let (id, patient, doctor) = (
            "o\(chance.below(30))", "p\(chance.below(8))", "Practitioner/d\(chance.below(3))"
        )
        let observation = observationText(
            id, of: patient,
            ",'identifier':[{'value':'\(id)'}],'performer':[{'reference':'\(chance.pick(doctor, doctor.replacing("/", with: "?_id=")))'}]"
        )
        switch chance.below(12) {
        case 0: return "DELETE " + chance.pick("Observation/\(id)", "Patient/\(patient)")
        case 1: return "DELETE Observation?identifier=\(id)"
        case 2: return "PUT Observation?\(chance.pick("identifier", "_id"))=\(id) \(observation)"
        case 3: return "PUT Observation?patient=\(patient)&identifier=\(id) \(observation)"
        case 4: return BasePair.put("\(doctor) 'active':\(chance.pick("true", "false"))")
        case 5, 6:
            return BasePair.put("Patient/\(patient) 'identifier':[{'value':'\(chance.below(12))'}]")
        default: return "PUT Observation/\(id) \(observation)"
        }
    }

    /// The versions of one transaction have no order across partitions, so results are sorted.
    @Test(arguments: 1...2 as ClosedRange<UInt64>) func generatedTransactions(seed: UInt64)
        async throws
    {
        try await BasePair.with(partitions: 2 + Int(seed), { $0.checksReferences = seed == 1 }) {
            pair in
            var (chance, written) = (Chance(generator: SeededGenerator(seed: seed)), 0)
            try await pair.write(BasePair.put(PartitionRuleTests.unique))
            for client in [pair.plain, pair.split] { try await client.index() }
            for number in 0..<8 {
                try await pair.write(BasePair.put("Patient/p\(number) 'active':true"))
                try await pair.write(BasePair.put("Practitioner/d\(number % 3) 'active':true"))
            }
            for round in 0..<40 {
                let bundle = bundleText(
                    "transaction", entry(&chance), entry(&chance), entry(&chance), entry(&chance))
                if try await pair.write("POST / " + bundle) { written += 1 }
                try await pair.read("GET Observation?patient=p\(round % 8)&_sort=_id&_include=*")
            }
            for path in ["_history?_count=500", "Patient/$export", "Patient/p1/$everything"] {
                try await pair.read("GET " + path, isOrdered: false)
            }
            try await pair.asPatient("p2").read("GET Observation?_sort=_id")
            #expect((12..<40).contains(written))
        }
    }

    private func compareRecords(_ pair: BasePair, _ population: Population) async throws {
        for id in Population.patients {
            #expect(
                try await pair.read("GET Patient/\(id)/$everything?_count=8") > 1)
            for path in [
                "Patient/\(id)/*", "Observation?performer=Patient/\(id)",
                "Patient?_id=\(id)&_revinclude=*",
                "DocumentReference?patient.identifier=https://fhir.nhs.uk/Id/nhs-number|\(Population.numbers[id] ?? "0")",
            ] {
                try await pair.read("GET " + path)
            }
        }
        for path in ["Patient/$export", "Group/g/$export", "$meta"] {
            try await pair.read("GET " + path)
        }
        try await pair.read("GET Group/g/$everything?_count=50")
        let ada = pair.asPatient("ada")
        for key in population.keys { try await ada.read("GET " + key) }
        for path in ["?_sort=-_lastUpdated&_count=9", "Observation/_history"] {
            try await ada.read("GET " + path)
        }
    }

    private static let group =
        "Group/g 'meta':{'tag':[{'code':'t'}]},'member':[{'entity':{'reference':'Patient/ada'}},{'entity':{'reference':'Patient/ben'}},{'entity':{'reference':'Patient/cy'}}]"

    @Test(arguments: 1...2 as ClosedRange<UInt64>) func patientRecords(seed: UInt64) async throws {
        try await BasePair.with(
            partitions: 5, { $0.limits.exportChunkWorkMax = seed == 1 ? 300 : 20_000 }
        ) { pair in
            let population = Population(seed: seed)
            for line in population.script + [Self.group] {
                try await pair.write(BasePair.put(line))
            }
            try await compareRecords(pair, population)
        }
    }

    @Test func anInterruptedMoveKeepsIDsAndHistory() async throws {
        try await BasePair.with(partitions: 3) { pair in
            let (population, partitions) = (
                Population(seed: 3), try #require(pair.split.partitions)
            )
            try await population.store(in: pair.plain)
            try await pair.plain.store(Self.group)
            // The targets' clock must not be behind.
            for _ in 0..<pair.plain.service.executed {
                try partitions.stores[0].apply(TxnRequest(success: []))
            }
            let world = MoveWorld(pair.plain.service, partitions.stores)
            world.faultOneIn = 60
            #expect(try world.move(observe: world.index) == UInt64(population.script.count + 1))
            world.faultOneIn = .max
            try await pair.plain.expect("503 DELETE Patient/ada")
            try PartitionMove.undo(world.party(world.source), into: "fhir")
            #expect(
                try await pair.split.get("_history?_count=500").entries
                    == pair.plain.get("_history?_count=500").entries)

            try await pair.split.index()
            for key in population.keys { try await pair.read("GET " + key) }
            for id in Population.patients { try await pair.read("GET Patient/\(id)/*") }
            let builder = DirectoryBuilder(
                records: partitions.stores[0], settings: partitions.replicas[0].1.database)
            while try await builder.step() {}
            #expect(
                try partitions.stores.allSatisfy {
                    try PartitionLayout.hasCompleteDirectory($0.reader())
                })
            try await compareRecords(pair, population)
        }
    }
}
