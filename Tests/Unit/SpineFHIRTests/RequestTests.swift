import Foundation
import NIOHTTP1
import Testing

@testable import SpineFHIR

@Suite struct RequestTests {
    @Test(arguments: 0..<4 as Range<UInt64>)
    func anyTextIsOneQueryValue(seed: UInt64) throws {
        var chance = Chance(seed: seed)
        for _ in 0..<200 {
            let (name, text) = (chance.text(), chance.text())
            let encoded = FHIRQuery().and(name, text).encoded
            #expect(URLText.isVisibleASCII(encoded) && !encoded.contains("+"))
            let items = try #require(URLComponents(string: "?" + encoded)?.queryItems)
            #expect(items.map(\.name) == [name])
            var (rest, unescaped) = (Array((items[0].value ?? "").utf8)[...], [UInt8]())
            while let byte = rest.popFirst() {
                #expect(!",|$".utf8.contains(byte))
                unescaped.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? 0xFF : byte)
            }
            #expect(unescaped == Array(text.utf8))
        }
    }

    @Test(arguments: [
        ("https://a:1/fhir/", "https://a:1"), ("http://[::1]:1/x/fhir-eps", "http://[::1]:1/x"),
        ("HTTP://a/r4", "http://a"),
    ])
    func facadesAreBesideTheBase(endpoint: String, root: String) throws {
        #expect(try BaseURL(endpoint).root == root)
    }

    @Test(arguments: [
        "", "a:2381", "http://a:2381", "ftp://a/fhir", "http://u:secret@a/fhir", "http://a/fhir?x",
    ])
    func anEndpointIsABaseURL(endpoint: String) {
        let error = #expect(throws: FHIRError.self) { try FHIRClient(endpoints: [endpoint]) }
        #expect(error?.code == .invalidArgument && error?.message.contains("secret") == false)
    }

    @Test func onlyContentThatTheServerCannotHaveMadeIsAnothersWrite() {
        func verdict(_ sent: FHIRJSON, _ stored: FHIRJSON, by method: FHIRJSON = "PUT") -> String {
            let write = CheckedWrite(method: "PUT", target: "Task/1", version: "1", resource: sent)
            switch write.verdict(successor: ["request": ["method": method], "resource": stored]) {
            case .applied: return "applied"
            case let other: return "\(other)"
            }
        }
        let labelled: FHIRJSON = ["a": 1, "meta": ["versionId": "2", "tag": [["code": "x"]]]]
        #expect(verdict(["a": 1], labelled) == "applied")
        #expect(verdict(["a": 1, "meta": ["versionId": "1"]], labelled) == "notApplied")
        #expect(verdict(["a": 1], labelled, by: "PATCH") == "notApplied")
        #expect(verdict(["a": 2], labelled) == "notApplied")
        let stored: FHIRJSON = ["reference": "Patient/1"]
        #expect(verdict(["reference": "Patient/2"], stored) == "notApplied")
        #expect(verdict(["reference": "Patient?identifier=1"], stored) == "unclear")
        #expect(verdict(["reference": "https://a/fhir/Patient/1"], stored) == "unclear")
    }

    @Test func concurrentRefusalsFetchOneNewToken() async throws {
        actor Counter {
            var count = 0
            func next() -> String {
                count += 1
                return "token-\(count)"
            }
        }
        let counter = Counter()
        let cache = try TokenCache(.tokens { await counter.next() }, FHIRClient.Settings())
        let first = try await cache.token()
        let renewed = try await withThrowingTaskGroup(of: String?.self) { tasks in
            for _ in 0..<20 { tasks.addTask { try await cache.token(replacing: first).text } }
            return try await tasks.reduce(into: Set<String?>()) { $0.insert($1) }
        }
        #expect(first.text == "token-1" && renewed == ["token-2"])
    }

    @Test func aConfirmationOfThePatientIsOneHeader() throws {
        func header(_ reason: String?) throws -> [String] {
            try Request.facade(.POST, "Bundle").confirmingPatient(because: reason)
                .headers["X-Confirm-Patient"]
        }
        #expect(try header("Passport seen") == ["Passport seen"] && header(nil) == [])
        #expect(throws: FHIRError.self) { try header("two\r\nlines") }
    }
}
