import HTTPTypes
import JSON
import Testing

@Suite struct UrgentOrderTests {
    private static func order(_ priority: String) -> String {
        "nominated{'entry/1/resource/priority':'\(priority)'}"
    }

    @Test(arguments: ServiceLayout.allCases)
    func itOvertakesRoutineOnes(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, _ in
            let (eps, other) = (PrescriptionClient(admin: admin), PrescriptionClient.other)
            try await eps.register(other, at: "FB002")
            try await eps.send(Self.order("asap"), 103, for: other, at: "FB002")
            for serial in 1...50 { try await eps.send(Self.order("routine"), serial) }
            try await eps.send(Self.order("urgent"), 101)
            try await eps.send(Self.order("stat"), 102, for: other)
            try await eps.register(other, at: "FA001")
            #expect(try await eps.download("FA001") == Array(1...22) + [101, 102, 103])

            // It is set aside while its patient is recorded as dead.
            try await eps.send(Self.order("urgent"), 104, for: other)
            for serial in 51...72 { try await eps.order(serial) }
            try await eps.register(other, at: "FA001", ",'deceasedBoolean':true")
            #expect(try await eps.download("FA001") == Array(23...47))
            try await eps.register(other, at: "FA001")
            #expect(try await eps.download("FA001") == Array(48...71) + [104])
        }
    }

    @Test func moreThanAPageOfThemComeFirst() async throws {
        try await withServices(.shared) { admin, _, _ in
            let (eps, other) = (PrescriptionClient(admin: admin), PrescriptionClient.other)
            try await eps.order(1)
            try await eps.send(Self.order("urgent"), 2, for: other)
            try await eps.register(other, at: "FA001", ",'deceasedBoolean':true")
            for serial in 3...28 { try await eps.send(Self.order("urgent"), serial) }
            #expect(try await eps.download("FA001") == Array(3...27))
            #expect(try await eps.download("FA001") == [1, 28])
        }
    }
}
