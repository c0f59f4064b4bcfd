import SpineClient
import SpineTesting
import Testing

/// The store in memory does what a cluster does: as far as clients can see, only that it starts at once tells them
/// apart.
@Suite struct InMemorySpineTests {
    private func key(_ number: Int) -> [UInt8] { Array("k/\(number)".utf8) }

    // MARK: Keys and values

    @Test func revisionsAndVersionsCountAsEtcdsDo() async throws {
        try await InMemorySpine.with { client, _ in
            let first = try await client.put(key(1), [1]).revision
            #expect(first == 2)
            let second = try await client.put(key(1), [2], returningPrevious: true)
            #expect(second.revision == 3 && second.previous?.value == [1])
            let found = try await client.get(.prefix("k/"))
            let expected = KeyValue(
                key: key(1), value: [2], createRevision: 2, modRevision: 3, version: 2)
            #expect(found.keyValues == [expected] && found.revision == 3)
            var past = GetOptions()
            past.revision = 2
            let before = try await client.get(.key(key(1)), past)
            #expect(before.keyValues.first?.value == [1])
            let gone = try await client.delete(.all)
            #expect(gone.deleted == 1)
            let count = try await client.get(.all).count
            #expect(count == 0)
        }
    }

    @Test func aTransactionHoldsOrDoesNot() async throws {
        try await InMemorySpine.with { client, _ in
            let isAbsent = Transaction(
                if: [.version(of: key(1), .equal, 0)], then: [.put(key: key(1), value: [1])],
                else: [.get(.key(key(1)))])
            let first = try await client.transaction(isAbsent)
            #expect(first.succeeded)
            let second = try await client.transaction(isAbsent)
            #expect(!second.succeeded)
            guard case .get(let found)? = second.results.first else {
                Issue.record("\(second)")
                return
            }
            #expect(found.keyValues.first?.value == [1])
        }
    }

    @Test func noTransactionIsLost() async throws {
        try await InMemorySpine.with { client, _ in
            let counter = key(0)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<4 {
                    group.addTask {
                        for _ in 0..<5 {
                            try await client.transact { scope in
                                let before = try await scope.get(counter)?.count ?? 0
                                scope.put(counter, Array(repeating: 1, count: before + 1))
                            }
                        }
                    }
                }
                try await group.waitForAll()
            }
            let total = try await client.get(.key(counter)).keyValues.first?.value.count
            #expect(total == 20)
        }
    }

    /// Its transactions run where it is, and may use what is its own.
    @Test func anActorTransacts() async throws {
        actor Ward {
            var admitted: [UInt8] = []

            func admit(_ patient: UInt8, _ client: SpineClient) async throws {
                try await client.transact { scope in
                    scope.put([1], admitted + [patient])
                }
                admitted.append(patient)
            }
        }
        try await InMemorySpine.with { client, _ in
            let ward = Ward()
            try await ward.admit(7, client)
            try await ward.admit(8, client)
            let found = try await client.get(.key([1])).keyValues.first?.value
            #expect(found == [7, 8])
        }
    }

    @Test func keyspacesAreApart() async throws {
        try await InMemorySpine.with { client, spine in
            let clinical = try spine.makeClient(keyspace: "fhir")
            try await clinical.put(key(1), [1])
            await #expect(throws: SpineError.self) {
                try await clinical.put(Array("Patient/p".utf8), [1])
            }
            let count = try await client.get(.all).count
            #expect(count == 0)
            await clinical.close()
            let unknown = try spine.makeClient(keyspace: "other")
            await #expect(throws: SpineError.self) { try await unknown.get(.all) }
            await unknown.close()
        }
    }

    // MARK: Time

    @Test func aLeaseEndsWhenItsTimeIsOver() async throws {
        try await InMemorySpine.with { client, spine in
            let lease = try await client.grantLease(seconds: 600)
            try await client.put(key(1), [1], lease: lease)
            await spine.advance(by: .seconds(300))
            let before = try await client.get(.all).count
            #expect(before == 1)
            await spine.advance(by: .seconds(301))
            let after = try await client.get(.all).count
            #expect(after == 0)
            let other = try await client.grantLease(seconds: 600)
            try await client.put(key(2), [1], lease: other)
            try await other.revoke()
            let left = try await client.get(.all).count
            #expect(left == 0)
            withExtendedLifetime(lease) {}
        }
    }

    @Test func ageLetsVersionsGo() async throws {
        try await InMemorySpine.with { client, spine in
            try await client.setRetention(.age(.seconds(60)))
            for value in 1...3 { try await client.put(key(1), [UInt8(value)]) }
            let all = try await client.history(of: key(1)).versions.count
            #expect(all == 3)
            await spine.advance(by: .seconds(120))
            let left = try await client.history(of: key(1)).versions.count
            #expect(left == 1)
        }
    }

    // MARK: Streams

    @Test func aWatchGoesOnWhenThereIsALeaderAgain() async throws {
        try await InMemorySpine.with { client, spine in
            var news = client.watch(.prefix("k/"), returningPrevious: true).makeAsyncIterator()
            let beginning = try await news.next()
            #expect(beginning?.events == [])
            try await client.put(key(1), [1])
            let first = try await news.next()
            #expect(first?.events.count == 1 && first?.throughRevision == 2)
            await spine.loseLeader()
            await spine.electLeader()
            try await client.put(key(1), [2])
            try await client.delete(.key(key(1)))
            // Both are told, together or one after the other.
            var events: [WatchEvent] = []
            while events.count < 2 {
                let next = try await news.next()
                events += next?.events ?? []
            }
            let old = KeyValue(
                key: key(1), value: [1], createRevision: 2, modRevision: 2, version: 1)
            let new = KeyValue(
                key: key(1), value: [2], createRevision: 2, modRevision: 3, version: 2)
            #expect(
                events == [
                    .put(new, previous: old), .delete(key: key(1), revision: 4, previous: new),
                ])
        }
    }

    @Test func whoIsBehindACompactionIsToldSo() async throws {
        try await InMemorySpine.with { client, spine in
            for number in 0..<5 { try await client.put(key(number), [1]) }
            await spine.compact()
            var news = client.watch(.all, from: 2).makeAsyncIterator()
            let failure = await #expect(throws: SpineError.self) { try await news.next() }
            #expect(failure?.isRevisionUnavailable == true)
        }
    }

    @Test func aFeedTellsTermsFromTheBeginning() async throws {
        try await InMemorySpine.with { client, _ in
            let session = try await client.openSession()
            let term = SpineTerm("nhs-number", "9990000018")
            _ = try await session.put(key(1), [1], terms: [term])
            _ = try await session.delete(key(1))
            var changes: [SpineChange] = []
            for try await news in client.changes(from: 1) {
                changes += news.changes
                if changes.count == 2 { break }
            }
            guard case .put(let record)? = changes.first?.version else {
                Issue.record("\(changes)")
                return
            }
            #expect(record.terms == [term])
            #expect(changes.last?.version == .deletion(modRevision: 3))
        }
    }

    // MARK: Records

    @Test func recordsAreFoundByTheirTermsPageByPage() async throws {
        try await InMemorySpine.with { client, _ in
            let session = try await client.openSession()
            for number in 0..<7 {
                _ = try await session.put(
                    key(number), [1], terms: [SpineTerm("ward", number < 5 ? "a" : "b")])
            }
            var query = SpineQuery(.exact("ward", "a"))
            query.pageSize = 2
            var found: [[UInt8]] = []
            for try await record in client.records(query) { found.append(record.key) }
            #expect(found == (0..<5).map(key))
            let term = SpineTerm("ward", "b")
            let taken = try await session.put(key(9), [1], terms: [term], if: [.termUnused(term)])
            guard case .conflict(let conflict) = taken else {
                Issue.record("\(taken)")
                return
            }
            #expect(conflict.holder == key(5) || conflict.holder == key(6))
        }
    }

    /// Terms are summed up as they are kept: in order, each once.
    @Test func whatIsPutIsTakenAndReadBackWithItsChecksum() async throws {
        try await InMemorySpine.with { client, _ in
            let session = try await client.openSession()
            let (nhs, ward) = (SpineTerm("nhs-number", "9990000018"), SpineTerm("ward", "a"))
            _ = try await session.put(
                key(1), [1, 2], contentType: "text/plain", terms: [ward, nhs, ward])
            let record = try await client.record(key(1))
            #expect(record?.terms == [nhs, ward] && record?.contentType == "text/plain")
            let found = try await client.page(of: SpineQuery(.exact(ward))).records
            #expect(found == [record].compactMap(\.self))
        }
    }

    // MARK: Failures

    /// The answer is lost, the write is made once.
    @Test func aSessionsWriteIsMadeOnce() async throws {
        try await InMemorySpine.with { client, spine in
            let session = try await client.openSession()
            await spine.fail(.lostAnswer, next: .writes, times: 2)
            guard case .written = try await session.put(key(1), [1]) else {
                Issue.record("a conflict")
                return
            }
            let version = try await client.record(key(1))?.keyValue.version
            #expect(version == 1)
        }
    }

    @Test(arguments: [(SpineFault.lostAnswer, Int64(1)), (.lostRequest, 0)])
    func aPutOfUnknownOutcomeIsNotRepeated(fault: SpineFault, written: Int64) async throws {
        try await InMemorySpine.with { client, spine in
            await spine.fail(fault, next: .writes)
            let error = await #expect(throws: SpineError.self) { try await client.put(key(1), [1]) }
            #expect(error?.code == .outcomeUnknown)
            let count = try await client.get(.all).count
            #expect(count == written)
        }
    }

    /// It was not there, its task has written another: and then it arrives. Through a session it comes too late.
    @Test func aPutThatWasGivenUpMayArriveYet() async throws {
        try await InMemorySpine.with { client, spine in
            await spine.fail(.heldRequest, next: .writes)
            let error = await #expect(throws: SpineError.self) { try await client.put(key(1), [1]) }
            #expect(error?.code == .outcomeUnknown)
            let before = try await client.get(.key(key(1))).count
            #expect(before == 0)
            try await client.put(key(1), [2])
            await spine.deliver()
            let after = try await client.get(.key(key(1))).keyValues.first?.value
            #expect(after == [1])

            let session = try await client.openSession()
            await spine.fail(.heldRequest, next: .writes)
            for value: UInt8 in [1, 2] { _ = try await session.put(key(2), [value]) }
            await spine.deliver()
            let kept = try await client.record(key(2))
            #expect(kept?.value == [2] && kept?.keyValue.version == 2)
        }
    }

    /// Whoever writes, and then asks for what may be old, finds what was there before.
    @Test func membersMayBeBehind() async throws {
        try await InMemorySpine.with { client, spine in
            try await client.put(key(1), [1])
            await spine.fallBehind()
            try await client.put(key(1), [2])
            let old = try await client.reading(key(1), .any)
            #expect(old.record?.value == [1] && old.revision == 2)
            var options = GetOptions()
            options.serializable = true
            let plain = try await client.get(.key(key(1)), options).keyValues.first?.value
            #expect(plain == [1])
            let new = try await client.reading(key(1), .linearizable)
            #expect(new.record?.value == [2] && new.staleness == Duration.zero)
            await spine.advance(by: .seconds(60))
            let bounded = try await client.reading(key(1), .within(.seconds(5)))
            #expect(bounded.record?.value == [2])
            await spine.catchUp()
            let last = try await client.reading(key(1), .any)
            #expect(last.record?.value == [2])
        }
    }

    @Test func whatIsSafeIsTriedAgain() async throws {
        try await InMemorySpine.with { client, spine in
            await spine.fail(.noLeader, next: .writes)
            try await client.put(key(1), [1])
            await spine.fail(.lostAnswer, next: .reads)
            let found = try await client.get(.all)
            #expect(found.count == 1 && found.revision == 2)
        }
    }

    @Test func withoutALeaderCallsEndInTime() async throws {
        try await InMemorySpine.with { client, spine in
            var settings = SpineClient.Settings()
            // Long enough for an answer beside other tests: a write that gets none may have been made.
            settings.timeout = .seconds(10)
            let hasty = try spine.makeClient(settings: settings)
            await spine.loseLeader()
            let error = await #expect(throws: SpineError.self) { try await hasty.put(key(1), [1]) }
            #expect(error?.code == .unavailable)
            await hasty.close()
            // What needs no leader is answered.
            var options = GetOptions()
            options.serializable = true
            let count = try await client.get(.all, options).count
            #expect(count == 0)
        }
    }

    @Test func aFullDiskTakesNoMore() async throws {
        try await InMemorySpine.with { client, spine in
            try await client.put(key(1), [1])
            await spine.fillDisk()
            let error = await #expect(throws: SpineError.self) { try await client.put(key(2), [1]) }
            #expect(error?.code == .refused)
            try await client.delete(.key(key(1)))
            let alarms = try await client.alarms()
            #expect(alarms.map(\.kind) == [.noSpace])
            for alarm in alarms { try await client.endAlarm(alarm) }
            try await client.put(key(2), [1])
        }
    }

    @Test func whatItCannotDoItSays() async throws {
        try await InMemorySpine.with { client, _ in
            let members = try await client.members()
            #expect(members.count == 1)
            let error = await #expect(throws: SpineError.self) {
                try await client.addMember(peerURLs: ["http://127.0.0.1:2380"])
            }
            #expect(error?.code == .refused)
        }
    }

    /// A test suite makes one for each test: none finds what another has left.
    @Test func eachBeginsEmpty() async throws {
        for _ in 0..<50 {
            try await InMemorySpine.with { client, _ in
                try await client.put([1], [1])
                let count = try await client.get(.all).count
                #expect(count == 1)
            }
        }
    }
}
