import FHIRPath
import Foundation
import JSON
import Synchronization
import Testing

@Suite struct LimitTests {
    private func message(_ text: String, steps: Int = .max / 2, on node: FHIRNode? = nil) -> String
    {
        var environment = FHIRPathEnvironment()
        environment.stepLimit = steps
        do {
            _ = try FHIRPathExpression(text).evaluate(on: node, in: environment)
            return "no error"
        } catch {
            return error.kind == .limit ? error.description : "\(error.kind) error"
        }
    }

    private func doubled(_ start: String, _ step: String, times: Int) -> String {
        start + String(repeating: ".select(\(step))", count: times)
    }

    @Test func endlessWorkStopsAtTheStepLimit() {
        let long = doubled("'a'", "$this & $this", times: 12)
        for text in [
            "1.repeat($this + 1)", long + ".contains(\(long).substring(2048) & 'b')",
            long + ".matches('(a?){50}b')", long + ".replaceMatches('a*b|a', 'x')",
            long + ".toChars().select($index * 1 'g').distinct()",
        ] {
            #expect(message(text, steps: 50_000).contains("50000 steps"), "\(text)")
        }
    }

    @Test func sizesAreBounded() {
        #expect(message(doubled("'a'", "$this + $this", times: 23)).contains("a string exceeds"))
        let long = doubled("'a'", "$this & $this", times: 12)
        #expect(message("\(long).replace('a', \(long))").contains("a string exceeds"))
        let many = "\(long).toChars().select(\(long).toChars())"
        #expect(message(many).contains("a collection exceeds"))
        #expect(message(String(repeating: "1+", count: 20_000) + "1").contains("32768 bytes"))
        #expect(message("'a'.matches('((a{100}){100}){100}')").contains("size limit"))
        #expect(message("'a'.matches('\(String(repeating: "(", count: 999))')").contains("nesting"))
    }

    @Test func workThatIgnoresTheFocusRunsOnce() throws {
        let names = (0..<200).map { "{\"family\": \"f\($0)\"}" }.joined(separator: ",")
        let patient = try resource("{\"resourceType\": \"Patient\", \"name\": [\(names)]}")
        let text = "name.all(family != %resource.descendants().count()) and name.isDistinct()"
        #expect(message(text, steps: 10_000, on: patient) == "no error")
    }

    @Test(arguments: [
        "entry.all(fullUrl in %resource.entry.fullUrl)",
        "entry.all(%resource.entry.fullUrl contains fullUrl)",
        "entry.all(fullUrl.subsetOf(%resource.entry.fullUrl))",
        "entry.all(fullUrl.exclude(%resource.entry.fullUrl).empty())",
        "entry.all(fullUrl.resolve().id = resource.id)",
    ])
    func aLookupForEachItemTakesLinearSteps(text: String) throws {
        let entries: [String] = (0..<500).map {
            #"{"fullUrl":"urn:e:\#($0)","resource":{"resourceType":"Basic","id":"b\#($0)"}}"#
        }
        let bundle = try resource(
            #"{"resourceType":"Bundle","entry":[\#(entries.joined(separator: ","))]}"#)
        #expect(message(text, steps: 25_000, on: bundle) == "no error")
        #expect(outcome(text, on: bundle) == "true")
    }

    @Test func deepInputFitsASmallStack() throws {
        @Sendable func nested(_ open: String, _ core: String, _ close: String, _ count: Int)
            -> String
        {
            String(repeating: open, count: count) + core + String(repeating: close, count: count)
        }
        let depth = FHIRPathLimits.nestingMax - 1
        let deep = nested("{\"extension\": [", "{}", "]}", 48)
        let patient = try resource("{\"resourceType\": \"Patient\", \"name\": [\(deep), \(deep)]}")
        let pattern = nested("(", "a", ")", FHIRPathLimits.regexNestingMax)
        let cases = [
            (nested("where(", "true", ")", depth) + ".count()", "1"),
            (nested("select(", "'a'.matches('\(pattern)')", ")", depth - 1), "true"),
            (nested("select(", "name[0] ~ name[1]", ")", depth - 2), "limit error"),
            (nested("(", "1", ")", depth + 1), "limit error"),
            (nested("a[", "1", "]", 5_000), "limit error"),
            (nested("-", "1", "+1", 5_000), "5001"),
            (nested("", "name", ".first()", 3_000) + ".count()", "1"),
            ("name[0] = name[1] and descendants().count() = 98", "true"),
        ]
        let results = Mutex<[String]>([])
        let done = DispatchSemaphore(value: 0)
        let thread = Thread {
            for (text, _) in cases {
                try? FHIRPathExpression(text).check(against: patient.type)
                results.withLock { $0.append(outcome(text, on: patient)) }
            }
            done.signal()
        }
        thread.stackSize = 512 << 10
        thread.start()
        done.wait()
        #expect(results.withLock { $0 } == cases.map(\.1))
    }
}
