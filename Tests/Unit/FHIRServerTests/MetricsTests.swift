import JSON
import NIOCore
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

extension FHIRClient {
    /// The value of the sample `spine_fhir_NAME`, with its labels.
    func metric(_ name: String) -> Double? { settings.sample(name) }
}

extension FHIRServerSettings {
    fileprivate func sample(_ name: String) -> Double? {
        let prefix = "spine_fhir_\(name) "
        return metrics.text(indexes: [database.caches]).split(separator: "\n").first {
            $0.hasPrefix(prefix)
        }
        .flatMap { Double($0.dropFirst(prefix.count)) }
    }
}

@Suite struct MetricsTests {
    @Test func requestsAreCountedByInteractionAndStatus() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/secret")
            for path in ["Patient/secret", "Patient/secret", "Patient/b", "Secret", "$secret"] {
                _ = try await fhir.get(path)
            }
            #expect(fhir.metric(#"requests_total{interaction="update",code="201"}"#) == 1)
            #expect(fhir.metric(#"requests_total{interaction="read",code="200"}"#) == 2)
            #expect(fhir.metric(#"requests_total{interaction="read",code="404"}"#) == 1)
            #expect(fhir.metric(#"requests_total{interaction="other",code="404"}"#) == 2)
            #expect(fhir.metric(#"request_duration_seconds_count{interaction="read"}"#) == 3)
            #expect(fhir.metric("requests_in_flight") == 0)
            #expect(!fhir.settings.metrics.text(indexes: [fhir.settings.caches]).contains("ecret"))
        }
    }

    @Test func bucketsAreCumulativeAndIncludeTheirBound() {
        let settings = FHIRServerSettings()
        for duration in [TimeAmount.milliseconds(1), .microseconds(1_001), .seconds(31)] {
            settings.metrics.record(.read, status: 200, duration: duration)
        }
        let buckets = ["0.001", "0.0025", "30.0", "+Inf"].map {
            settings.sample(#"request_duration_seconds_bucket{interaction="read",le="\#($0)"}"#)
        }
        #expect(buckets == [1, 2, 2, 3])
        #expect(settings.sample(#"request_duration_seconds_sum{interaction="read"}"#) == 31.002001)
    }

    @Test(arguments: ValidationMode.allCases)
    func invalidResourcesAreCountedByWhatBecameOfThem(mode: ValidationMode) async throws {
        var settings = FHIRServerSettings()
        settings.validation = mode
        try await withFHIR(settings) { fhir in
            try await fhir.store("Patient/valid")
            _ = try await fhir.post(
                "Patient", ["resourceType": "Patient", "birthDate": "31/01/84"])
            let counts = ["rejected", "accepted"].map {
                fhir.metric(#"validation_failures_total{action="\#($0)"}"#)
            }
            #expect(counts == [mode == .strict ? 1 : 0, mode == .warn ? 1 : 0])
        }
    }

    @Test func theIndexIsReadyAfterItsFirstPass() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/a\nPatient/b\nPatient/c")
            try await fhir.index(steps: 2, recordsMax: 1)
            #expect([fhir.metric("index_ready"), fhir.metric("index_rebuilding")] == [0, 1])
            try await fhir.index()
            #expect([fhir.metric("index_ready"), fhir.metric("index_rebuilding")] == [1, 0])
        }
    }
}
