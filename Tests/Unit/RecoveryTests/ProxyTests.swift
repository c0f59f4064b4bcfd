import Testing

@testable import OutgoingHTTP

@Suite struct ProxyTests {
    @Test(arguments: [
        ("https://id.example/k", "", true), ("http://id.example/k", "", false),
        ("https://localhost:1", "", false),
        ("https://192.0.2.1", "", false), ("https://[::1]:1", "", false),
        ("https://id.example", "*", false),
        ("https://ID.example", "other, .Example", false),
        ("https://id.example", "*.example", false), ("https://id.example", "id.example:443", false),
        ("https://id.example:8443", "id.example:443", true),
        ("https://void.example", "id.example", true),
    ])
    func onlyHTTPSToANameIsProxied(url: String, exceptions: String, expected: Bool) {
        #expect(
            ProxySettings.applies(to: url, ["https_proxy": "p", "NO_PROXY": exceptions]) == expected
        )
        #expect(!ProxySettings.applies(to: url, ["HTTPS_PROXY": " "]))
    }

    @Test func theProxysURLIsReadOrRefusedWithoutItsPassword() throws {
        let proxy = try #require(try ProxySettings(["HTTPS_PROXY": "me:p%40ss@[::1]:3128\r\n"]))
        #expect(proxy.host == "::1" && proxy.port == 3_128 && proxy.credentials?.password == "p@ss")
        for text in ["socks5://me:secret@p", "http://me:secret@p:99999", "http://me:1#secret@p"] {
            let error = #expect(throws: OutgoingError.self) {
                try ProxySettings(["HTTPS_PROXY": text])
            }
            #expect(error?.description.contains("secret") == false)
        }
    }
}
