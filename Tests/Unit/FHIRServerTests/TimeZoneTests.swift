import FHIRCore
import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import RecordModel
import Testing
import TimeZones

@Suite struct TimeZoneTests {
    @Test(
        arguments: [
            ("Europe/London", "2024-01-15", "2024-01-15T00:00", 24 * 60),
            ("Europe/London", "2024-06-01", "2024-05-31T23:00", 24 * 60),
            ("Europe/London", "2024-03-31", "2024-03-31T00:00", 23 * 60),
            ("Europe/London", "2024-10-27", "2024-10-26T23:00", 25 * 60),
            ("Europe/London", "2024-03-31T01:30", "2024-03-31T01:00", 1),
            ("Europe/London", "2024-10-27T01:30", "2024-10-27T00:30", 1),
            ("Europe/London", "1970-01-15", "1970-01-14T23:00", 24 * 60),
            ("Europe/London", "2090-06-01", "2090-05-31T23:00", 24 * 60),
            ("Europe/London", "2024-06-01T12:00Z", "2024-06-01T12:00", 1),
            ("Asia/Kolkata", "2024-06-01", "2024-05-31T18:30", 24 * 60),
            ("Pacific/Apia", "2011-12-30", "2011-12-30T10:00", 0),
        ] as [(String, String, String, Int64)])
    func localTimes(name: String, text: String, start: String, minutes: Int64) throws {
        let zone = try #require(LocalZone(named: name))
        let local = try #require(DateInterval(text, form: .search, zone: zone))
        #expect(local.lower == DateInterval(start, form: .search)?.lower)
        #expect((local.upper - local.lower) / 60_000_000 == minutes)
    }

    @Test(arguments: ["BST", "", "Europe/Lundon", "+01:00"]) func unclearNamesAreRefused(
        name: String
    ) {
        #expect(LocalZone(named: name) == nil)
    }

    @Test func resultsAreLocalWhileTheIndexCatchesUp() async throws {
        var settings = FHIRServerSettings()
        (settings.validation, settings.zone) = (
            .off, try #require(LocalZone(named: "Europe/London"))
        )
        try await withFHIR(settings) { fhir in
            // The index begins in UTC.
            var inUTC = fhir
            inUTC.settings = FHIRServerSettings()
            try await inUTC.index()
            try await fhir.store(
                """
                Observation/eve 'effectiveDateTime':'2024-05-31T23:30:00+01:00'
                Observation/early 'effectiveDateTime':'2024-06-01T00:30:00+01:00'
                Observation/day 'effectiveDateTime':'2024-06-01'
                Observation/next 'effectiveDateTime':'2024-06-01T23:30:00Z'
                Observation/stay 'effectivePeriod':{'start':'2024-05-20','end':'2024-05-31'}
                """)
            for _ in 0..<8 {
                try await fhir.expect(
                    rules: """
                        Observation?date=2024-06-01 -> early day
                        Observation?date=2024-05 -> eve stay
                        Observation?date=2024-06-01T00:30 -> early
                        Observation?date=ge2024-06-01&_sort=date&_count=1 -> day early next
                        Observation?date=lt2024-05-31T23:10:00Z -> eve day stay
                        Observation?_sort=-date&_count=2 -> next day early stay eve
                        Observation?_filter=date po 2024-06-02 -> next
                        """)
                try await fhir.index(steps: 1, recordsMax: 1)
            }
            let count = try await fhir.get(
                "Observation?date=2024-06-01&_summary=count", ["Prefer": "explain"])
            #expect(count.body["total"] == 2)
            #expect(
                count.headers[HTTPField.Name("X-Search-Plan")!]?.hasSuffix("resources=0") == true)
        }
    }

    /// The test store's clock starts at 2024-03-01T00:00:00Z, which is still February in New York.
    @Test func versionTimesAreLocalToo() async throws {
        let zone = try #require(LocalZone(named: "America/New_York"))
        try await withIndexedFHIR({ $0.zone = zone }) { fhir in
            try await fhir.store("Patient/p")
            try await fhir.expect(
                rules: "Patient?_lastUpdated=2024-02-29 -> p\n_history?_since=2024-03-01 ->")
            #expect(try await fhir.exported("$export?_since=2024-03-01") == "")
        }
    }
}
