"""A counterparty's dictionary in QuickFIX's format: the session messages, and an order with a field of its own."""

FIELDS = """8 BeginString STRING,9 BodyLength LENGTH,35 MsgType STRING,34 MsgSeqNum SEQNUM,49 SenderCompID STRING
56 TargetCompID STRING,52 SendingTime UTCTIMESTAMP,10 CheckSum STRING,98 EncryptMethod INT,108 HeartBtInt INT
11 ClOrdID STRING,453 NoPartyIDs NUMINGROUP,448 PartyID STRING,5001 BlobLen LENGTH,5002 Blob DATA"""


def _listed(names):
    return "\n".join(f"<field name='{name}' required='Y'/>" for name in names.split())


_DEFINED = "\n".join(
    "<field number='{}' name='{}' type='{}'/>".format(*each.split()) for each in FIELDS.replace("\n", ",").split(",")
)
XML = f"""<fix type='FIX' major='4' minor='4'>
<header>
{_listed("BeginString BodyLength MsgType MsgSeqNum SenderCompID TargetCompID SendingTime")}
</header>
<trailer>{_listed("CheckSum")}</trailer>
<messages>
{"".join(f"<message msgtype='{kind}'/>" for kind in "012345")}
<message msgtype='A'>{_listed("EncryptMethod HeartBtInt")}</message>
<message msgtype='D'>
{_listed("ClOrdID Desk")}
<component name='Parties' required='N'/>
<field name='BlobLen' required='N'/>
<field name='Blob' required='N'/>
</message>
</messages>
<components>
<component name='Parties'>
<group name='NoPartyIDs' required='Y'>
{_listed("PartyID")}
</group>
</component>
</components>
<fields>
{_DEFINED}
<field number='5000' name='Desk' type='CHAR'><value enum='A'/><value enum='B'/></field>
</fields>
</fix>"""
