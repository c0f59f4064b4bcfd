import FHIRServer
import HTTPTypes
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import FHIRSearch

/// What searches may assume of an index that has come from a recovery point.
@Suite struct RestoredDefinitionTests {
    /// A member whose share of a base lacks the first partition restores the point's definition as it is.
    @Test func anIndexThatIsStillArrivingInheritsNothing() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/p 'active':true")
            #expect(try await fhir.send(.post, "$reindex").status == 202)
            try await fhir.index()
            let view = try SearchView(fhir.service.reader())
            let archived = try #require(view.definition)
            var state = try #require(view.indexState)
            state.cursor = []
            #expect(archived.complete(in: state) != nil)
            for isAbandoned in [false, true] {
                state.restoring = RestoredIndex(
                    revision: view.revision, records: 1, generation: archived.generation,
                    secondsLeft: 9)
                state.restoring?.isAbandoned = isAbandoned
                #expect(archived.complete(in: state) == nil)
            }
        }
    }

    @Test func aForgedDateTermStopsNoSearch() {
        let whole: Bytes = [1, 2, 7] + Term.bytes(Int64(-5)) + Term.bytes(Int64(9))
        #expect(Term.timeSpan(of: whole) == TimeSpan(lower: -5, upper: 9))
        for count in 3..<16 {
            #expect(Term.timeSpan(of: Bytes(whole.prefix(count))) == TimeSpan(lower: 0, upper: 0))
        }
    }
}
