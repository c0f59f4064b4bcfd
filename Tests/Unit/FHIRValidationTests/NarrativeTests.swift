import FHIRValidation
import Testing

@Suite struct NarrativeTests {
    private func problem(_ content: String) -> String? {
        Narrative.check("<div xmlns='http://www.w3.org/1999/xhtml'>\(content)</div>").problem
    }

    @Test(arguments: [
        "a &amp; b&#160;", "<img src='data:image/png;base64,AAAA' alt=''/>",
        "<table><tr><td colspan='2' style='color: red' xml:lang='cy'>a</td></tr></table>",
        "<a href='https://a.example/javascript:'>a</a><!-- <b> -->", "<![CDATA[a > b]]>",
    ])
    func acceptsBasicFormatting(content: String) { #expect(problem(content) == nil) }

    @Test(arguments: [
        ["", "txt-2"], [" <p>\n</p><!--a-->", "txt-2"], ["<p>a", "mismatched tag"],
        ["a&nbsp;", "undefined entity"], ["a<script>b</script>", "'script'"],
        ["a<iframe/>", "'iframe'"], ["a<form/>", "'form'"], ["<P>a</P>", "'P'"],
        ["<a xmlns='http://www.w3.org/2000/svg'>a</a>", "outside the XHTML namespace"],
        ["<p onclick='b'>a</p>", "'onclick'"], ["<p xml:base='b'>a</p>", "'base'"],
        ["<a xmlns:l='http://www.w3.org/1999/xlink' l:href='b'>a</a>", "'href'"],
        ["<a href=' Java&#9;Script:b'>a</a>", "script"], ["<img src='vbscript:b'/>", "script"],
        ["<a href='data:text/html,b'>a</a>", "script"],
        ["<p style='width: e\\78 pression(b)'>a</p>", "script"],
        ["a<?b ><i?>", "processing instruction"], ["a<!--><i>-->", "comment"],
        ["<![CDATA[><i>]]>", "CDATA"],
    ])
    func namesTheProblem(row: [String]) {
        #expect(problem(row[0])?.contains(row[1]) == true, "\(problem(row[0]) ?? "accepted")")
    }

    @Test(arguments: [
        ["<div>a</div>", "root element"], ["a", "cannot be read"],
        ["<p xmlns='http://www.w3.org/1999/xhtml'>a</p>", "root element"],
        ["<!DOCTYPE div><div xmlns='http://www.w3.org/1999/xhtml'>a</div>", "DOCTYPE"],
        ["<?xml version='1.0'?><div xmlns='http://www.w3.org/1999/xhtml'>a</div>", "declaration"],
    ])
    func needsOneXHTMLDiv(row: [String]) {
        #expect(Narrative.check(row[0]).problem?.contains(row[1]) == true)
    }

    @Test(arguments: [
        Case(
            "Patient", "'text':{'status':'generated','div':'<div>a</div>'}", at: "text.div", "txt-1"
        ),
        Case(
            "Patient",
            "'contained':[{'resourceType':'Binary','id':'p','contentType':'image/png'}],'text':{"
                + "'status':'generated','div':'<div xmlns=`\(Narrative.namespace)`><img src=`#p`/></div>'}"
        ),
    ])
    func appliesToResources(example: Case) throws { try example.check() }
}
