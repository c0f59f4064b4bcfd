import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import RecordModel
import Synchronization
import Testing

/// A transaction that stops between its steps. Its writes are lines of `FHIRClient.store`, with ids at their home.
private final class Staged: Sendable {
    private let partitions: TestPartitions
    private let id = TransactionID(start: 1, nonce: .random(in: 0 ... .max))
    private let participant: Int
    private let commit: TransactionCommit
    let isFinished = Atomic(false)

    /// Prepares the second line, and commits with the first.
    init(_ partitions: TestPartitions, _ decided: String, _ prepared: String) async throws {
        func part(_ line: String) -> (Int, TransactionPart) {
            let words = BasePair.put(line).replacing("'", with: "\"").split(
                separator: " ", maxSplits: 2
            ).map { Bytes($0.utf8) }
            let write: RecordModel.Operation =
                words.count == 2
                ? .deleteRange(DeleteRangeRequest(range: .key(words[1])))
                : .put(PutRequest(key: words[1], value: words[2]))
            return (
                partitions.layout.directory(of: words[1]).partition,
                .txn(TxnRequest(success: [write]))
            )
        }
        let (first, second) = (part(decided), part(prepared))
        guard
            case .prepared(_, let time, _, _) = await partitions.stores[second.0 - 1].respond(
                to: .apply(.prepare(id, second.1, decider: UInt32(first.0), patience: 1, after: 0))),
            case .decided(_, let commit, _) = await partitions.stores[first.0 - 1].respond(
                to: .apply(
                    .decide(
                        id, first.1,
                        .init(groups: [UInt32(second.0)], times: time...time, versions: 1), nil)))
        else { throw RecordServiceError.unavailable(reason: "the transaction was refused") }
        (self.partitions, participant, self.commit) = (partitions, second.0, commit)
    }

    @Sendable func finish() async {
        _ = await partitions.stores[participant - 1].respond(to: .apply(.finish(id, commit)))
        isFinished.store(true, ordering: .relaxed)
    }

    func finishWhenAwaited() {
        partitions.stores[participant - 1].whenLocked.withLock { $0 = finish }
    }
}

extension FHIRClient {
    /// The resources of all pages.
    fileprivate func pages(_ path: String, between: () async throws -> Void = {}) async throws
        -> [JSONValue]
    {
        var (found, next): ([JSONValue], String?) = ([], path)
        while let url = next {
            let reply = try await get(url)
            try #require(reply.status == 200, "\(path): \(reply.issue)")
            found += reply.entries.compactMap { $0["resource"] }
            next = reply.link("next")
            try await between()
        }
        return found
    }
}

extension [JSONValue] {
    fileprivate var times: [String] { compactMap { $0["meta"]?["lastUpdated"]?.string } }
    fileprivate func texts(_ name: String) -> [String] { compactMap { $0[name]?.string } }
}

extension TestPartitions {
    fileprivate var entryCount: Int { stores.reduce(0) { $0 + $1.executed } }
    fileprivate var roundCount: Int { stores.reduce(0) { $0 + $1.readRounds } }
}

@Suite struct PartitionMomentTests {
    /// Partition 2 is reached through encoded calls.
    @Test(arguments: [2, 3], [(refusals: 3, status: 200), (refusals: 4, status: 410)])
    func aFirstPageGetsAnotherMomentIfOneIsRefused(
        partition: Int, outcome: (refusals: Int, status: Int)
    ) async throws {
        @Sendable func refuse(_ count: Int, reads store: TestRecordService) {
            guard count > 0 else { return }
            store.beforeRead.withLock {
                $0 = {
                    store.fail(.refused(.compacted(floor: .initial)))
                    refuse(count - 1, reads: store)
                }
            }
        }
        try await withPartitions { fhir, parts in
            try await fhir.store("Patient/\(parts.id("p", in: partition))")
            try #require(try await fhir.get("Patient").entries.count == 1)
            refuse(outcome.refusals, reads: parts.stores[partition - 1])
            let reply = try await fhir.get("Patient")
            #expect(reply.status == outcome.status)
            #expect(reply.entries.count == (outcome.status == 200 ? 1 : 0))
        }
    }

    @Test func onlyTheReadsThatAPreparedWriteChangesWait() async throws {
        try await withPartitions { fhir, parts in
            let (patient, flag, other) = (
                parts.id("p", in: 2), parts.id("f", in: 2), "Basic/" + parts.id("b", in: 3)
            )
            func line(_ language: String) -> String {
                "Flag/\(flag) 'subject':{'reference':'Patient/\(patient)'},'identifier':[{'value':'\(language)'}],'language':'\(language)'"
            }
            try await fhir.store("Patient/\(patient)")
            for (path, waits, shown) in [
                ("Flag?identifier=de", true, "de"), ("Flag?identifier=en", true, ""),
                ("Flag?identifier=fr", false, ""),
                ("Flag?patient=\(patient)", true, "de"),
                ("Flag?patient=\(patient)&identifier:missing=true", false, ""),
                ("Flag?_id=\(flag)", true, "de"),
                ("Flag?identifier=de&_lastUpdated=lt2030", true, "de"),
                ("Patient?_revinclude=*", true, "de"),
                ("Patient?_revinclude=Flag:patient", true, "de"),
                ("Patient?_has:Flag:patient:identifier=de", true, ""),
                ("Patient/\(patient)/$everything", true, "de"),
                ("Flag/_history?_count=1", true, "de"), ("Patient/_history", false, ""),
                ("Patient", false, ""),
            ] {
                try await fhir.store(line("en"))
                let staged = try await Staged(parts, other + " 'code':{}", line("de"))
                staged.finishWhenAwaited()
                let reply = try await fhir.get(path)
                let hasWaited = staged.isFinished.load(ordering: .relaxed)
                #expect(reply.status == 200 && hasWaited == waits, "\(path)")
                #expect(
                    reply.entries.compactMap { $0["resource"] }.texts("language").joined() == shown,
                    "\(path)")
                await staged.finish()
            }
        }
    }

    @Test func aTransactionBetweenTwoReadsIsShownWholeOrNotAtAll() async throws {
        try await withPartitions { fhir, parts in
            let (patient, doctor) = (parts.id("p", in: 2), parts.id("d", in: 3))
            @Sendable func write(_ language: String) async throws {
                try await Staged(
                    parts,
                    "Patient/\(patient) 'language':'\(language)','generalPractitioner':[{'reference':'Practitioner/\(doctor)'}]",
                    "Practitioner/\(doctor) 'language':'\(language)'"
                ).finish()
            }
            for path in [
                "Patient?_id=\(patient)&_include=*", "Patient?_include=*",
                "Patient/\(patient)/$everything",
                "?_id=\(patient),\(doctor)&_type=Patient,Practitioner&_count=1", "?_count=1",
            ] {
                try await write("en")
                parts.stores[2].beforeRead.withLock { $0 = { try? await write("de") } }
                let shown = try await fhir.pages(path) { try await write("fr") }.texts("language")
                #expect(shown == ["en", "en"] || shown == ["de", "de"], "\(path)")
            }
            // An older resource elsewhere needs no moment, however far that partition is ahead.
            try await fhir.store("Basic/\(parts.id("b", in: 3))")
            parts.lost.withLock { $0 = [1, 4] }
            let before = parts.entryCount
            #expect(try await fhir.pages("Patient?_id=\(patient)&_include=*").count == 2)
            #expect(parts.entryCount == before)
        }
    }

    /// The clock of partition 2 is ahead of that of partition 3. It takes a write after it was read or probed, and
    /// partition 3 then takes one before it is.
    @Test(arguments: [
        "Patient?_id=A&_include=Patient:link", "Patient?_id=A,K", "Patient", "Patient?_count=1",
        "Patient?_include=Patient:link", "Patient/_history",
    ])
    func aWriteIsNotShownWithoutOneThatPrecededIt(query: String) async throws {
        try await withPartitions { fhir, parts in
            let (first, second) = (parts.id("a", in: 2), parts.id("k", in: 3))
            @Sendable func write(_ language: String) async throws {
                try await fhir.store(
                    "Patient/\(first) 'language':'\(language)','link':[{'other':{'reference':'Patient/\(second)'}}]"
                )
                try await fhir.store("Patient/\(second) 'language':'\(language)'")
            }
            let future: UInt64 = 7_000_000_000_000_000
            _ = await parts.stores[1].respond(to: .apply(.close(through: future + 400_000)))
            _ = await parts.stores[2].respond(to: .apply(.close(through: future)))
            try await write("en")
            if query.contains("_id") {
                parts.stores[2].beforeRead.withLock { $0 = { try? await write("de") } }
            } else {
                // Before the moment is closed in partition 3.
                parts.interfere { try? await write("de") }
            }
            let path = query.replacing("=A", with: "=" + first).replacing(",K", with: "," + second)
            let found = try await fhir.with("system/*.cruds", actor: "slow").pages(path)
            let written = Set(found.filter { $0["language"]?.string == "de" }.texts("id"))
            #expect(written == [first, second])
        }
    }

    /// Only the second page reads the Practitioner, which is written before its Patient.
    @Test func aLaterPageIncludesWhatPrecededItsMatches() async throws {
        try await withPartitions { fhir, parts in
            let (doctor, patient) = (parts.id("d", in: 2), parts.id("p", in: 3))
            let future: UInt64 = 7_000_000_000_000_000
            _ = await parts.stores[1].respond(to: .apply(.close(through: future + 400_000)))
            _ = await parts.stores[2].respond(to: .apply(.close(through: future)))
            try await fhir.store("Patient/\(parts.id("o", in: 3))")
            try await fhir.store("Practitioner/\(doctor) 'language':'en'")
            parts.interfere {
                try? await fhir.store("Practitioner/\(doctor) 'language':'de'")
                try? await fhir.store(
                    "Patient/\(patient) 'language':'de','generalPractitioner':[{'reference':'Practitioner/\(doctor)'}]"
                )
            }
            let found = try await fhir.with("system/*.cruds", actor: "slow").pages(
                "Patient?_sort=_lastUpdated&_count=1&_include=Patient:general-practitioner")
            #expect(found.texts("language") == ["de", "de"])
        }
    }

    @Test(arguments: 1...2 as ClosedRange<UInt64>) func lateRevisionsAreInTimeOrder(seed: UInt64)
        async throws
    {
        try await withPartitions({ if seed == 2 { $0.limits.historyChangesMax = 12 } }) {
            fhir, parts in
            var (chance, open) = (SeededGenerator(seed: seed), [Staged]())
            let patient = parts.id("p", in: 2)
            func flag(_ name: String) -> String {
                "Flag/\(parts.id(name, in: 2)) 'subject':{'reference':'Patient/\(patient)'}"
            }
            try await fhir.store("Patient/\(patient)")
            for number in 0..<12 {
                open.append(
                    try await Staged(
                        parts, "Flag/\(parts.id("a\(number)", in: 3)) 'status':'active'",
                        flag("b\(number)")))
                try await fhir.store(flag("c\(number)"))
                if Bool.random(using: &chance) {
                    await open.remove(at: .random(in: open.indices, using: &chance)).finish()
                }
            }
            for staged in open.shuffled(using: &chance) { await staged.finish() }
            if seed == 1 { try await fhir.index() }
            let all = try await fhir.pages("Flag")
            let (times, own) = (
                all.times.sorted(), all.filter { $0["subject"] != nil }.times.sorted()
            )
            try #require(times.count == 36)
            let middle = times[17]
            let cases: [(String, [String])] = [
                ("Flag?_sort=_lastUpdated", times), ("Flag?_sort=-_lastUpdated", times.reversed()),
                ("Flag?patient=\(patient)&_sort=_lastUpdated", own),
                ("Patient/\(patient)/$everything?_type=Flag", own),
                ("Flag?_sort=_lastUpdated&_lastUpdated=le\(middle)", times.filter { $0 <= middle }),
                ("Flag?_sort=_lastUpdated&_lastUpdated=gt\(middle)", times.filter { $0 > middle }),
                ("Flag/_history?_since=\(middle)", times.reversed().filter { $0 >= middle }),
                ("Flag/_history?_at=\(middle)", times.reversed().filter { $0 <= middle }),
            ]
            for (path, expected) in cases {
                #expect(
                    try await fhir.pages(path + "&_count=\(seed + 1)").times == expected, "\(path)")
            }
            #expect(
                try await fhir.lines(fhir.kickOff("$export?_since=\(middle)")).times.sorted()
                    == times.filter { $0 >= middle })
        }
    }

    @Test(arguments: ["", "&_since=2024-01-01T00:00:00Z"])
    func anExportHasTheLateRevisionsOfItsMoment(since: String) async throws {
        try await withPartitions { fhir, parts in
            let names = (1...4).map { "Flag/" + parts.id("f", in: $0) }
            try await fhir.store(
                names.dropLast().map { $0 + " 'language':'en'" }.joined(separator: "\n"))
            for line in [
                "DELETE " + names[1], names[2] + " 'language':'de'", names[3] + " 'language':'de'",
            ] {
                try await Staged(parts, names[0] + " 'language':'de'", line).finishWhenAwaited()
            }
            let job = try await fhir.kickOff("$export?_type=Flag" + since)
            try await fhir.store(
                names[1...2].map { $0 + " 'language':'fr'" }.joined(separator: "\n"))
            #expect(try await fhir.lines(job).texts("language") == ["de", "de", "de"])
            if !since.isEmpty { #expect(try await fhir.lines(job, "deleted").count == 1) }
        }
    }

    /// The clock of partition 2 is ahead.
    @Test(arguments: [
        "Flag?_sort=_lastUpdated&_lastUpdated=ge", "Flag?_lastUpdated=gt", "Flag/_history?_since=",
        "Flag?patient=P&_lastUpdated=gt",
    ])
    func aPollerMissesNothing(query: String) async throws {
        try await withPartitions { fhir, parts in
            _ = await parts.stores[1].respond(
                to: .apply(.close(through: (TestRecordService.firstSecond + 9_000) * 1_000_000)))
            let path = query.replacing("=P&", with: "=\(parts.id("p", in: 2))&")
            var newest = "2024-01-01T00:00:00Z"
            let written: [Int] = path == query ? [2, 3, 3, 1] : [2, 2]
            for (number, partition) in written.enumerated() {
                let id = parts.id("f\(number)", in: partition)
                try await fhir.store(
                    "Flag/\(id) 'subject':{'reference':'Patient/\(parts.id("p", in: partition))'}")
                let found = try await fhir.pages(path + newest)
                #expect(found.texts("id").contains(id))
                newest = found.times.max() ?? newest
            }
            let before = parts.entryCount
            _ = try await fhir.pages(path + newest)
            #expect(parts.entryCount == before)
        }
    }

    @Test func aCommonChainIsPlannedFromASample() async throws {
        try await BasePair.with(partitions: 8, { $0.limits.search.innerMatchesMax = 1 }) { pair in
            let parts = try #require(pair.split.partitions)
            for (number, partition) in [7, 7, 8, 8, 2].enumerated() {
                let id = parts.id("p\(number)", in: partition)
                try await pair.write(
                    BasePair.put(
                        "Patient/\(id) 'gender':'female','identifier':[{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'99900000\(number + 14)'}]"
                    ))
                guard partition > 2 else { continue }
                try await pair.write(
                    BasePair.put(
                        "Observation/o\(number) 'status':'final','subject':{'reference':'Patient/\(id)'}"
                    ))
            }
            let (before, reverse) = (
                parts.roundCount, "GET Patient?_has:Observation:patient:status=final"
            )
            #expect(try await pair.read("GET Observation?patient.gender=female") == 4)
            #expect(parts.roundCount - before < 3 * 8)
            #expect(try await pair.read(reverse) == 4)
            try await pair.write(
                BasePair.put(
                    "Observation/n 'status':'final','subject':{'type':'Patient','identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}}"
                ))
            #expect(try await pair.read(reverse) == 5)
        }
    }

    @Test func aJoinStaysInThePatientsPartition() async throws {
        try await BasePair.with(partitions: 8, { $0.limits.search.innerMatchesMax = 6 }) { pair in
            let parts = try #require(pair.split.partitions)
            func observe(_ number: Int, of patient: Int) async throws {
                try await pair.write(
                    BasePair.put(
                        "Observation/o\(number) 'status':'\(number % 3 == 0 ? "amended" : "final")','code':{'coding':[{'code':'c\(number % 5)'}]},'subject':{'reference':'Patient/p\(patient)'}"
                    ))
            }
            for number in 0..<20 {
                try await pair.write(
                    BasePair.put(
                        "Patient/p\(number) 'gender':'\(number % 2 == 0 ? "female" : "male")','birthDate':'200\(number % 7)'"
                    ))
                try await observe(number, of: number)
            }
            let joins = [
                "Observation?patient.gender=female", "Observation?patient.birthdate=2001",
                "Patient?_has:Observation:patient:status=final",
                "Patient?_has:Observation:patient:code=c1",
            ]
            for path in joins {
                let before = parts.roundCount
                try await pair.read("GET \(path)&_summary=count")
                // A probe, two rounds of planning, the merges and the search. Asking each other takes 56 more.
                #expect(parts.roundCount - before < 7 * 8, "\(path)")
            }
            for number in 0..<8 { try await observe(number, of: number + 7) }
            for path in joins + [
                "Observation?patient._has:Observation:patient:code=c1",
                "Patient?_has:Observation:patient:patient.birthdate=2001,2002",
            ] {
                #expect(try await pair.read("GET \(path)&_count=4") > 0)
            }
            try await pair.read("GET Patient/p8/$everything?_count=1")
            for sort in ["", "&_sort=category"] {
                try await pair.asPatient("p8").read("GET Observation?_count=1" + sort)
            }
        }
    }
}
