import NIOHTTP1
import Testing

@testable import ObjectStorage
@testable import OutgoingHTTP

@Suite struct OutgoingResponseTests {
    private func error(_ status: UInt, _ body: String, _ headers: HTTPHeaders = [:]) -> AWSError {
        AWSError(
            HTTPExchange.Response(
                status: status, body: Array(body.utf8), headers: headers, secrets: ["t0ken"]))
    }

    @Test func retryAfterIsSecondsOrADate() {
        let cases: [(String, Int?)] = [
            ("8", 8), ("99999999999999999999", 86_400), ("Sun, 06 Nov 1994 08:49:45 GMT", 8),
            ("Sunday, 06-Nov-94 08:49:45 GMT", 8), ("Sun Nov  6 08:49:45 1994", 8),
            ("Sun, 06 Nov 1994 08:49:00 GMT", nil), ("0", nil), ("-1", nil), ("soon", nil),
            ("", nil),
        ]
        for (text, seconds) in cases {
            let expected: Duration? = seconds.map { .seconds($0) }
            #expect(
                RetryAfter.wait(in: ["Retry-After": text], now: 784_111_777_000_000) == expected)
            #expect(
                RetryAfter.wait(in: ["Retry-After": text, "Date": "Sun, 06 Nov 1994 08:49:37 GMT"])
                    == expected)
        }
    }

    @Test func aRequestIsGivenUpRatherThanRepeatedEarly() async throws {
        var attempts = RetryPolicy.Attempts(.quick)
        let isRepeated = try await attempts.pause(after: .outage, atLeast: .seconds(8))
        #expect(!isRepeated)
        #expect(RetryPolicy.brief.allows(wait: .seconds(8), elapsed: .zero))
    }

    @Test func remoteTextIsOneBoundedLineWithoutSecrets() {
        #expect(
            error(502, "no\n\u{1B}[2Jt0ken\n").description
                == #"HTTP status 502: no\n\u{1B}[2J********"#)
        #expect(
            RemoteText.quote("a" + String(repeating: "\u{301}", count: 5_000)).utf8.count < 1_010)
        #expect(error(200, "credentials").description == "HTTP 200 with an unexpected body")
        let body =
            "<Error><Code>C</Code><Message>m</Message><CanonicalRequest>x</CanonicalRequest></Error>"
        #expect(
            error(403, "<R>\(body)<RequestId>7</RequestId></R>").description
                == "HTTP 403: C: m (RequestId 7)")
    }

    @Test func wrongRegionsAreNamed() {
        func advice(_ error: AWSError) -> String? {
            error.regionAdvice(signedFor: "us-east-1", hasCustomEndpoint: false)
        }
        let expected =
            "the bucket is in region eu-west-2, not us-east-1: set ?region=eu-west-2 in the s3:// URL"
        for status: UInt in [301, 307, 400] {
            #expect(advice(error(status, "", ["x-amz-bucket-region": "eu-west-2"])) == expected)
        }
        #expect(advice(error(400, "<Error><Region>eu-west-2</Region></Error>")) == expected)
        #expect(advice(error(301, ""))?.contains("get-bucket-location") == true)
        #expect(advice(error(403, "", ["x-amz-bucket-region": "us-east-1"])) == nil)
    }
}
