import Foundation
import Primitives
import Testing

@testable import ObjectStorage
@testable import OutgoingHTTP

@Suite struct RetryTests {
    private func patience(_ policy: RetryPolicy, _ failure: RetryPolicy.Failure) -> Duration {
        var (attempts, elapsed) = (1, Duration.zero)
        while let pause = policy.pause(after: failure, attempts: attempts, elapsed: elapsed) {
            (attempts, elapsed) = (attempts + 1, elapsed + pause)
        }
        return elapsed
    }

    @Test func anOutageIsRetriedForMinutesAndAMistakeForSeconds() {
        #expect((.seconds(300)...Duration.seconds(305)).contains(patience(.patient, .outage)))
        #expect(patience(.patient, .suspectedMistake) == .milliseconds(3_100))
        #expect(patience(.immediate, .outage) == .milliseconds(3_100))
    }

    @Test func cachedCredentialsOutlastAFailedRefreshUnlessTheyWereRejected() async throws {
        try await withDirectory { folder in
            let file = "\(folder)/credentials"
            func store(_ key: String) throws {
                try "[team]\naws_access_key_id=\(key)\naws_secret_access_key=s\n"
                    .write(toFile: file, atomically: true, encoding: .utf8)
            }
            let chain = CredentialChain(
                AWSEnvironment([
                    "AWS_SHARED_CREDENTIALS_FILE": file, "AWS_CONFIG_FILE": "/dev/null",
                    "AWS_PROFILE": "team", "AWS_EC2_METADATA_DISABLED": "true",
                ]), region: "eu-west-2")
            func key(at seconds: Int64) async throws -> String {
                try await chain.credentials(now: epoch.adding(seconds: seconds)).accessKey
            }
            try store("first")
            #expect(try await key(at: 0) == "first")
            try FileManager.default.removeItem(atPath: file)
            #expect(try await key(at: 400) == "first")
            try store("second")
            #expect(try await key(at: 411) == "second")
            try FileManager.default.removeItem(atPath: file)
            await chain.forget()
            await #expect(throws: ObjectStoreError.self) { try await key(at: 412) }
        }
    }
}
