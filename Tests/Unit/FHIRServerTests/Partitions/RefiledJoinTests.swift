import FHIRDatabase
import FHIRSearch
import FHIRServer
import Testing

/// A refiled resource stays in its partition, so a join reaches it by lookups, and runs again for each round of those.
@Suite struct RefiledJoinTests {
    private static let patients: Int = 48

    /// With a limit of 2, the joins test each candidate.
    @Test(arguments: [2, 1_000]) func theRoundsDoNotGrowWithTheRefiledResources(
        innerMatchesMax: Int
    ) async throws {
        try await BasePair.with(
            partitions: 2,
            {
                ($0.limits.lookupRoundsMax, $0.limits.search.innerMatchesMax) = (
                    10, innerMatchesMax
                )
            }
        ) { pair in
            let parts = try #require(pair.split.partitions)
            let ids: [String] = (0..<Self.patients).map { parts.id("p\($0)x", in: 1 + $0 % 2) }
            for (number, id) in ids.enumerated() {
                try await pair.write(
                    BasePair.put(
                        "Patient/\(id) 'gender':'\(number < 40 ? "male" : "female")','birthDate':'\(1900 + number)'"
                    ))
            }
            // Each moves to a patient of the other partition. Some patients have more than a sample holds.
            for shift in 0...1 {
                for number in 0..<Self.patients + 24 {
                    let patient: Int = number < Self.patients ? number : number % 12
                    try await pair.write(
                        BasePair.put(
                            "Observation/o\(number) 'status':'final','code':{'text':'t\(number % 7)','coding':[{'code':'c\(number % 5)'}]},"
                                + "'subject':{'reference':'Patient/\(ids[(patient + shift) % Self.patients])'}"
                        ))
                }
            }
            for path in [
                "Patient?_has:Observation:patient:code=c1",
                "Patient?_has:Observation:patient:code:text=t1",
                "Patient?_has:Observation:patient:code=c1&_sort=birthdate",
                "Patient?_has:Observation:patient:patient.gender=female",
                "Observation?patient.gender=female",
                "Observation?patient._has:Observation:patient:code=c1",
                "Observation?_filter=not(patient.gender%20eq%20male)&_count=1",
                "Observation?_sort=patient.birthdate,_id",
                "Observation?_include=Observation:patient&_count=99",
                "Patient?_revinclude=Observation:patient&_count=99",
                "Patient?_revinclude=*&_count=99",
            ] {
                #expect(try await pair.read("GET " + path) > 0, "\(path)")
            }
        }
    }
}
