import HTTPTypes
import JSON
import Primitives
import RecordModel
import Testing

/// A paging link can reach a caller with other scopes, so it says nothing about the total.
@Suite struct PagingTotalTests {
    @Test(arguments: [false, true])
    func eachCallerGetsItsOwnTotal(isPartitioned: Bool) async throws {
        try await TestPartitions.$count.withValue(isPartitioned ? 4 : nil) {
            try await withAccess(storing: []) { admin, _ in
                for index in 0..<7 {
                    try await admin.store(
                        "Patient/p\(index) 'gender':'\(index < 2 ? "male" : "female")'")
                }
                let confined = admin.with("system/Patient.rs?gender=male", actor: "admin")
                var next: String? = "Patient?_total=accurate&_count=2&shoe=9"
                while let url = next {
                    let page = try await admin.get(url, ["Prefer": "handling=lenient"])
                    #expect(page.body["total"] == 7)
                    next = page.link("next")
                    for link in [next, page.link("previous")].compactMap(\.self) {
                        // A new actor must count again, as another member does.
                        let recounted = try await admin.with("system/*.rs", actor: link).get(link)
                        let narrowed = try await confined.get(link)
                        #expect(recounted.body["total"] == 7)
                        #expect(narrowed.body["total"] == 2)
                    }
                }
            }
        }
    }

    @Test func aTokenHoldsNoTotalAndThatOfAnOlderReleaseIsDisregarded() async throws {
        try await withAccess { admin, _ in
            func token(_ query: String) async throws -> String {
                let link = try await admin.get(query).link("next")
                return String(link?.split(separator: "=").last ?? "")
            }
            let query = "Observation?_count=1&_total=accurate"
            let counted = try await token(query)
            let uncounted = try await token("Observation?_count=1")
            #expect(counted == uncounted)

            admin.setClusterLevel(.five)
            let earlier = try await token(query)
            admin.setClusterLevel(.six)
            var bytes = Array(try #require(Base64.url.decode(earlier.utf8)).dropLast(4))
            var (total, checksum) = (ByteWriter(), ByteWriter())
            total.write(Int64(5))
            bytes.replaceSubrange(25..<33, with: total.bytes)
            checksum.write(CRC32C.checksum(bytes))
            let old = Base64.url.encode(bytes + checksum.bytes)
            let page = try await admin.ada.get("\(query)&_page=\(old)")
            #expect(page.body["total"] == 2)
        }
    }

    @Test func aLinkNamesNoPatientWhileTheIndexIsBuilt() async throws {
        try await withFHIR { fhir in
            try await fhir.store(
                "Patient/first 'name':[{'family':'Ashby'}]\nPatient/second 'name':[{'family':'Ashton'}]"
            )
            let link = try #require(try await fhir.get("Patient?_count=1").link("next"))
            let token = try #require(Base64.url.decode(link.split(separator: "=").last!.utf8))
            #expect(!String(decoding: token, as: UTF8.self).contains("first"))
            #expect(try await fhir.ids(link) == "second")
        }
    }

    @Test func aLinkThatIsTooLongSaysHowToContinue() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/a\nPatient/b")
            let ids = (0..<990).map { String(repeating: "x", count: 60) + "\($0)" }.joined(
                separator: ",")
            func post(_ form: Substring) async throws -> FHIRReply {
                try await fhir.send(
                    .post, "Patient/_search", ["Content-Type": "application/x-www-form-urlencoded"],
                    bytes: Array(form.utf8))
            }
            let first = try await post("_count=1&_id=a,b,\(ids)")
            #expect(first.found == ["Patient/a", "OperationOutcome/?"])
            #expect(
                try await post(#require(first.link("next")).split(separator: "?")[1]).found == [
                    "Patient/b"
                ])
        }
    }
}
