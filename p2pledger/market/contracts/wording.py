"""The sentences of a contract's clauses, in English and Chinese (``clauses.py``).

A model wrote the Chinese. Any change to a rendered text, in a label or a number's format too, needs a new ``WORDING``.
Capitalised words are the labels of terms (``words.py``). ``{first}`` is the side from which ACTUS computes a contract,
such as the lender, and ``{second}`` is the other side.
"""

from __future__ import annotations

from typing import Final

from p2pledger.market.contracts.words import Label

WORDING: Final = 2
"""The version of the wording, which each text states."""


def _parse(table: str) -> dict[str, Label]:
    """Parse paragraphs of the form ``keys | English | 中文``, which may run over several lines."""
    found: dict[str, Label] = {}
    for paragraph in table.strip().split("\n\n"):
        keys, english, chinese = map(str.strip, paragraph.split("|"))
        found |= dict.fromkeys(keys.split(), Label(english.replace("\n", " "), chinese.replace("\n", "")))
    return found


SIDES: Final = _parse("""
PAM LAM NAM ANN LAX CLM UMP | Lender,Borrower | 贷款人,借款人

CSH STK COM | Holder,Other Party | 持有人,相对方

FXOUT CAPFL OPTNS FUTUR CEG CEC | Buyer,Seller | 买方,卖方

SWPPV SWAPS | Receiver,Payer | 收取方,支付方
""")
"""The names of the first and the second side, by contract type."""

SUBJECTS: Final = _parse("""
PAM | On the Initial exchange date the Lender pays the Principal, with any Premium, to the Borrower. The Borrower repays
the outstanding principal at Maturity.
| 贷款人于起息日向借款人支付名义本金，并计入溢价或折价。借款人于到期日偿还未偿本金。

LAM | On the Initial exchange date the Lender pays the Principal, with any Premium, to the Borrower. The Borrower repays
it in equal instalments, and any remainder at Maturity.
| 贷款人于起息日向借款人支付名义本金，并计入溢价或折价。借款人分期等额偿还本金，余额于到期日偿还。

NAM | On the Initial exchange date the Lender pays the Principal, with any Premium, to the Borrower. Each Instalment
pays interest first, and interest beyond it is added to the principal. The Borrower repays the remainder at Maturity.
| 贷款人于起息日向借款人支付名义本金，并计入溢价或折价。每期还款先抵利息，不足部分计入本金。借款人于到期日偿还余额。

ANN | On the Initial exchange date the Lender pays the Principal, with any Premium, to the Borrower. The Borrower pays
equal instalments of interest and principal, which are calculated anew at each rate reset, and any remainder at
Maturity.
| 贷款人于起息日向借款人支付名义本金，并计入溢价或折价。借款人按等额本息还款，还款额于每次利率重置时重新计算，
余额于到期日偿还。

LAX | On the Initial exchange date the Lender pays the Principal, with any Premium, to the Borrower. Further drawdowns
and repayments follow the agreed schedules, and the Borrower repays the remainder at Maturity.
| 贷款人于起息日向借款人支付名义本金，并计入溢价或折价。其后的提款和还款按约定的分段安排进行，余额于到期日偿还。

CLM | On the Initial exchange date the Lender pays the Principal, with any Premium, to the Borrower. The Borrower repays
it with interest at Maturity or, if the Lender calls it earlier, at the end of the Notice period.
| 贷款人于起息日向借款人支付名义本金，并计入溢价或折价。借款人于到期日还本付息；贷款人提前通知还款的，
于通知期届满时还本付息。

UMP | On the Initial exchange date the Lender deposits the Principal with the Borrower. The account has no maturity, and
its balance changes with deposits and withdrawals.
| 贷款人于起息日将名义本金存入借款人处。该账户没有到期日，余额随存取而变动。

CSH | The Holder holds the Principal in cash. No payment falls due. | 持有人以现金形式持有名义本金，不产生应付款项。

STK | The Holder holds the Quantity of shares. Prices and dividends are per share.
| 持有人持有约定数量的股票。价格和股息均按每股计。

COM | The Holder holds the Quantity of a commodity. Prices are per unit. | 持有人持有约定数量的商品。价格按每单位计。

FXOUT | At Maturity the Seller delivers the Principal in the Currency, and the Buyer pays the Principal in the second
currency. Under cash settlement only the difference in value is paid, in the Currency, at the exchange rate at Maturity.
| 到期日，卖方交付以所载币种计的名义本金，买方支付第二币种金额。采用现金差额结算的，仅按到期日汇率
以所载币种支付两者的价值差额。

SWPPV | From the Initial exchange date until Maturity the Payer pays interest on the Principal at the Annual interest
rate, and the Receiver at the floating rate. The Principal is not exchanged. Under cash settlement only the difference
is paid.
| 自起息日至到期日，支付方按年利率、收取方按浮动利率就名义本金支付利息。名义本金不交换。采用现金差额结算的，仅支付差额。

SWAPS | The Receiver pays and receives as the Lender of the First leg and as the Borrower of the Second leg, and the
Payer the reverse, whatever role a leg states. Under cash settlement, like payments at one time are netted.
| 收取方作为第一端的贷款人和第二端的借款人收付款项，支付方反之，不论各端载明何种角色。采用现金差额结算的，
同一时点的同类款项轧差支付。

CAPFL | On each interest date of the Underlying, the Seller pays the Buyer the interest on the part of its rate that is
above the Lifetime cap or below the Lifetime floor. The Underlying itself is not paid.
| 在标的的每一付息日，卖方就标的利率高于利率上限或低于利率下限的部分向买方支付利息。标的本身的款项不予支付。

OPTNS | On exercise the Seller pays the Buyer the Quantity times the amount by which the Underlying's price is above the
strike of a call, or below the strike of a put. An option that is both pays the sum. The option is exercised at
Maturity, unless it is American and the Buyer exercises it earlier. Prices are per unit.
| 行权时，卖方向买方支付标的价格高于看涨行权价或低于看跌行权价的差额与数量之积；兼为看涨和看跌的，支付两者之和。
期权于到期日自动行权；美式期权的买方可提前行权。价格按每单位计。

FUTUR | At Maturity the Seller pays the Buyer the Quantity times the Underlying's price less the Futures price. The
Buyer pays a negative amount. Prices are per unit.
| 到期日，卖方向买方支付标的价格减期货价格之差与数量之积；结果为负的，由买方支付。价格按每单位计。

CEG | If a covered contract suffers a Covered credit event before the guarantee ends, the Seller pays the Buyer the
covered amount.
| 担保期间被保障合约发生保障的信用事件的，卖方向买方支付保障金额。

CEC | If a covered contract suffers a Covered credit event before the cover ends, the Seller pays the Buyer the covered
amount, up to the value of the collateral.
| 担保期间被保障合约发生保障的信用事件的，卖方以担保品价值为限向买方支付保障金额。
""")
"""The main obligations, by contract type."""

TITLES: Final = _parse("""
parties | Parties | 当事人

subject | Subject | 合约标的

statusDate | Calendar | 日历

currency | Amounts and dates | 金额与日期

marketValueObserved | Descriptive terms | 说明性条款

purchaseDate | Purchase | 买入

terminationDate | Early termination | 提前终止

nominalInterestRate | Interest | 利息

cycleAnchorDateOfPrincipalRedemption | Repayment | 还本

cycleAnchorDateOfRateReset | Floating rate | 浮动利率

scalingEffect | Indexation | 指数挂钩

feeBasis | Fees | 费用

arrayCycleAnchorDateOfInterestPayment | Schedules | 分段安排

prepaymentEffect | Early repayment | 提前还款

cycleAnchorDateOfDividend | Dividends | 股息

deliverySettlement | Settlement | 结算

exerciseDate | Earlier exercise | 已行权事项

coverageOfCreditEnhancement | Cover | 保障

contractPerformance | Late payment | 逾期支付

execution | Execution | 履行

prices | Prices and rates | 价格与利率

default | Default | 违约

margin | Margin | 保证金

whole | Documents and precedence | 文件与效力顺序
""")
"""The headings. One that is keyed by a term covers the terms from there on, in the order of ``Terms``."""

RULES: Final = _parse("""
statusDate | Events up to the Status date count as performed. A date in a cycle that is not a business day moves by the
Business day convention. The Initial exchange date, Maturity, Purchase date and Termination date do not move. If a
payment still falls on a day that is not a business day, the ledger makes it on the next one, in the same amount.
| 状态日及之前的事件视为已履行。按周期确定的日期为非营业日的，按营业日惯例调整；起息日、到期日、买入日和提前终止日
不予调整。付款日仍为非营业日的，账本于下一营业日支付，金额不变。

currency | Amounts are in the Currency. If a Settlement currency is stated, they are paid in it, at the exchange rate of
the day.
| 各项金额以所载币种计。载明结算币种的，按当日汇率以结算币种支付。

marketValueObserved | These terms describe the contract, and change no payment. | 下列条款仅作说明，不影响任何款项。

purchaseDate | On the Purchase date the {first} pays the Purchase price to the {second}. Earlier payments are not made.
| {first}于买入日向{second}支付买入价格。此前的款项不予支付。

terminationDate | On the Termination date the contract ends, and the {second} pays the Termination price to the {first}.
| 合约于提前终止日终止，{second}向{first}支付终止价格。

terminationDate/derivative | On the Termination date the contract ends, and Party B pays the Termination price to
Party A. Party A pays a negative price.
| 合约于提前终止日终止，乙方向甲方支付终止价格；价格为负的，由甲方支付。

price/loan | Accrued interest is added to this price if Party A is the Lender, and deducted if it is the Borrower.
| 甲方为贷款人的，该价格加上应计利息；甲方为借款人的，该价格减去应计利息。

purchaseDate/swap | The Receiver also pays the interest accrued on the First leg, less that on the Second leg.
| 收取方另支付第一端应计利息减第二端应计利息的净额。

terminationDate/swap | The Receiver also receives the interest accrued on the First leg, less that on the Second leg.
| 收取方另收取第一端应计利息减第二端应计利息的净额。

nominalInterestRate | Interest accrues under the Day count. It is paid on each interest date and at Maturity, unless it
is capitalised.
| 利息按计息基准计算，于各付息日及到期日支付，资本化的除外。

nominalInterestRate/account | Interest accrues under the Day count. It is added to the principal on each interest date.
| 利息按计息基准计算，于各付息日计入本金。

cycleAnchorDateOfPrincipalRedemption | The Borrower pays the Instalment on each repayment date. If none is stated, it is
the amount that repays the loan by its Amortisation date or Maturity.
| 借款人于各还本日支付每期还款金额。未载明该金额的，按至摊还截止日或到期日还清贷款所需的金额确定。

cycleAnchorDateOfRateReset | At each reset the rate becomes the Reference rate times the Rate multiplier, plus the
Spread, within any largest rise or fall, and then within any lifetime limits.
| 每次重置时，利率调整为参考利率乘以利率乘数再加利差，并依次受单期升降幅和利率上下限的限制。

scalingEffect | At each observation, the ratio of the Index-linked amounts becomes the Index divided by the Index at the
deal date. Payments are multiplied by their ratio.
| 每次观察时，指数挂钩对象的调整系数更新为挂钩指数除以签约时指数。各项款项乘以相应的调整系数。

feeBasis | On each fee date the {second} pays the Fee to the {first}: a fixed amount, or an annual rate. The {first}
pays a negative fee.
| {second}于各付费日向{first}支付费用，按固定金额或年费率计；费用为负的，由{first}支付。

arrayCycleAnchorDateOfInterestPayment | Each schedule has segments. The entries of its lists belong together in the
order stated, and a segment lasts until the next one starts.
| 每项安排分为若干段。各列表的项目按所列顺序一一对应，每段持续至下一段开始。

prepaymentEffect | Principal may be repaid or called early only on these terms.
| 提前偿还或通知偿还本金，仅可按下列条款进行。

cycleAnchorDateOfDividend | On each dividend date the Holder receives the dividend on its shares.
| 持有人于各分红日就其股票收取股息。

deliverySettlement | The contract is settled on these terms. Any Settlement lag runs from Maturity or exercise.
| 合约按下列条款结算。结算间隔期自到期或行权时起算。

exerciseDate | The right has already been exercised, and the Exercise amount is owed. | 权利已经行使，应支付行权金额。

coverageOfCreditEnhancement | The covered amount is the Coverage ratio times the Principal or, without one, times the
Guaranteed exposure.
| 保障金额为保障比例乘以名义本金；未载明名义本金的，乘以保障的敞口。

contractPerformance | A party is late while its lack of available units is the sole obstacle to a payment. Units that a
freeze, a regulatory order or a transfer restriction keeps it from paying are not available. A party's periods and
penalty run only while it is late. They do not run while the payee may not receive the asset, the asset is blocked for
all holders, the market is stopped, or the ledger has an outage of over an hour.
| 一方可用头寸不足是支付的唯一障碍的，该方即为逾期。因冻结、监管指令或转让限制而不能用于支付的头寸，不属于可用头寸。
一方的期限和罚息仅在其逾期期间计算；收款方不得接收该资产、该资产对全体持有人停用、市场暂停或账本中断超过一小时的期间，
不予计算。

late/grace | The Grace period starts on the day on which a payment is due and can be calculated. From the day on which
it ends, the payment is taken first from the late party's collateral in the same asset. Each further day bears simple
interest at the Annual penalty rate, over a year of 365 days. The ledger may settle late payments jointly with those of
other contracts, by set-off.
| 宽限期自款项到期且金额可以确定之日起算。自宽限期届满之日起，该款项先从逾期方以同一资产提供的担保品中扣付。
此后每日按罚息年利率计收单利，一年按365天计。账本可将逾期款项与其他合约的逾期款项以抵销方式一并结算。

late/penalty | The penalty is paid in the late asset. A bond that has matured bears none.
| 罚息以逾期的资产支付。已到期的债券不计罚息。

late/forward | However, if securities are to be delivered against money, the penalty on late securities is calculated on
their agreed price, and paid in that money, even if they have matured.
| 但以证券交换资金的，迟延交付证券的罚息按其约定价款计算，并以该资金支付，证券已到期的亦同。
""")
"""The sentences that open the clauses of ``TITLES``."""

SENTENCES: Final = _parse("""
title | CONTRACT | 合约

unnamed | The parties and their ledger are named when the contract is signed. | 当事人及其账本于签署时载明。

network | The ledger is the p2pledger network {network}. | 账本指 p2pledger 网络 {network}。

by | Party A, the creator, is the holder of the account {account}. | 甲方（创建方）为账户 {account} 的持有人。

other | Party B is the holder of the account {account}. | 乙方为账户 {account} 的持有人。

roles | Party A is the {by}, and Party B is the {other}. | 甲方为{by}，乙方为{other}。

payments | The parties instruct the ledger to make each payment from the payer's account when it is due, without further
consent. Simultaneous payments are netted in each asset, and made together or not at all.
| 双方指示账本在每笔款项到期时从付款方账户划付，无须另行同意。同时到期的款项按资产分别轧差，
并全部支付或全部不予支付。

rounding | Payments are rounded to the asset's smallest unit, and the remainder is carried to the next one.
| 款项按资产的最小单位取整，尾差结转至下一笔。

actions | If an asset is reorganised or redeemed, its proceeds take its place. A party that delivers securities late
also owes the income that the other has missed.
| 资产发生重组或兑付的，以其所得替代。迟延交付证券的一方，还应补偿对方因此未取得的收益。

ending | Both parties together may end the contract at any time. Its open debts then lapse, and its collateral returns.
| 双方可随时共同终止本合约。届时未清偿的债务消灭，担保品返还。

publishers | Prices and rates are those that the following accounts publish on the ledger, in this order of precedence:
{accounts}.
| 价格和利率以下列账户在账本上发布的数值为准，按所列顺序优先适用：{accounts}。

age | A value stays valid for {days} days after its date. A payment, valuation or close-out that needs a value waits for
a valid one, and neither party is at fault. Nothing waits for the price of collateral or of a failed exchange: see
Default and Margin.
| 数值自其日期起{days}天内有效。支付、估值或终止结算所需的数值没有有效值的，暂缓进行，双方均无过错。
担保品或未能完成的交换缺少价格的，不予暂缓，适用违约条款和保证金条款。

fixing | If this contract is made under rules version 10 or later, that period does not apply to a payment, an exercise
or a reset. These wait for the value of their own day. If the Calendar closes that day, the value of the last business
day before it counts, for up to 14 days. Without a Calendar, Friday's value counts for a Saturday or Sunday once the
publisher has passed over that day.
| 本合同依第10版或更高版本的规则订立的，上述期限不适用于支付、行权或重置，这些事项须等待其当日的数值。
该日依日历为非营业日的，以此前14天内最后一个营业日的数值为准。未约定日历的，发布方跳过某一周六或周日后，该日以周五的数值为准。

no_publishers | No publisher of prices and rates is named. | 未指定价格和利率的发布方。

default | Any Delinquency period starts when the Grace period ends. A party defaults if it is still late on
the day on which the last of these periods ends. The contract then ends and is closed out. If both parties would default
at once, it is closed out without a defaulter.
| 载明违约宽限期的，该期限自宽限期届满时起算。一方在上述最后一个期限届满之日仍然逾期的，构成违约，
合约随即终止并进行终止结算。双方同时符合违约条件的，合约同样进行终止结算，但没有违约方。

default/balance | At a close-out, late payments with their penalty, and the outstanding principal, interest, fees and
exercise amount, fall due at once, whichever party owes them. A loan that was never paid out leaves no debt.
| 终止结算时，逾期款项及其罚息，以及未偿本金、利息、费用和行权金额立即到期，不论由哪一方负担。
贷款从未发放的，不产生债务。

default/margin | At every close-out, whatever its cause, the only debt is the contract's value under Margin on that day.
The party that owes this value owes all of it, even if the other party is the defaulter.
| 不论因何终止结算，唯一的债务为当日依保证金条款确定的合约价值。负有该价值的一方应全额支付，即使违约方是对方。

default/loan | If the Lender would default on a payment under a running loan, the amount and its penalty are deducted
from the principal instead, and the loan continues. This applies only if some principal and a later payment remain.
| 贷款存续期间贷款人因未付款项而将构成违约的，改为从本金中扣除该款项及罚息，贷款继续履行；
但以扣除后尚有本金余额及后续款项为限。

default/derivative | The remaining payments are projected at the day's published values, without discounting. The
defaulter owes their sum if that is against it, and otherwise gets nothing for them. A failed exchange is not made, and
the defaulter owes the other party's loss at the published price; without a price both legs stay owed. If there is no
defaulter, either party owes the net sum that is against it, and an exchange without a price lapses.
| 剩余款项按当日发布的数值测算，不予折现。其合计应由违约方支付的，由违约方负担；否则违约方不得就此获得任何款项。
未能完成的交换不再进行，违约方按发布的价格赔偿对方损失；没有价格的，双方的给付义务均继续存在。
没有违约方的，净额由应付的一方负担，没有价格的交换归于消灭。

collateral | A debt is paid first from the debtor's collateral in the owed asset. The defaulter's debt in money is then
paid from its other collateral, at the published price with any income and without a haircut. If the defaulter still
owes anything, the rest of its collateral, such as that without a valid price, passes whole. This reduces no debt, and
is owed back once the debt has ended.
| 债务先以债务方以所欠资产提供的担保品清偿。违约方的金钱债务再以其其他担保品按发布的价格连同收益清偿，不作折扣。
违约方仍有债务的，其剩余担保品（如没有有效价格的担保品）全部转移；该转移不抵减债务，待债务消灭后应予返还。

obligations | Unpaid debts become obligations on the ledger, and unused collateral returns. If both parties owe, the
defaulter performs first, and the other party's collateral returns unused. A close-out waits while the collateral may
not pass to the creditor.
| 未清偿的部分在账本上登记为待偿债务，未动用的担保品予以返还。双方互负债务的，违约方先履行，
对方的担保品不予动用并予返还。担保品不得转移给债权方期间，终止结算暂缓进行。

no_margin | No margin is owed unless both parties sign a margin agreement, which has its own text.
| 除非双方签署保证金协议（另有文本），否则无须提供保证金。

money | The ledger values the contract in {money} on each business day, and hourly while a margin call is open or a
value is missing. This replaces any earlier margin agreement.
| 账本于每个营业日以 {money} 对本合约估值；追加保证金通知未了结或缺少数值期间，每小时估值一次。
本条取代此前的保证金协议。

mark | Its value to Party A is the published value {mark}, to which no late payment or penalty is added.
| 本合约对甲方的价值为发布的数值 {mark}，不另加逾期款项或罚息。

no_mark | Its value is the outstanding principal, interest and fees, and any late payments, with their penalty at a
close-out. A loan that has not been paid out has no value.
| 本合约的价值为未偿本金、利息、费用及逾期款项之和，终止结算时另加罚息。贷款尚未发放的，价值为零。

last_payment | The last payment is taken first from the payer's collateral in the same asset, as soon as it is due. If
it is in {money} alone and stays unpaid, it is the contract's value instead, with its penalty at a close-out.
| 最后一笔款项一经到期，即先从付款方以同一资产提供的担保品中扣付。该款项仅以 {money} 支付且到期未付的，
改以该款项为本合约的价值，终止结算时另加罚息。

threshold | The party that owes this value must cover the part above {threshold} with collateral. A shortfall or an
excess of less than {minimum} is neither called nor returned. The ledger returns a larger excess from that party's
pledged {money}, and all that the other party has pledged in it. Other collateral stays until the secured party
releases it.
| 负有该价值的一方应就超过 {threshold} 的部分提供担保品。不足或超出的金额低于 {minimum} 的，不予追加或返还。
超出更多的，账本从该方质押的 {money} 中返还；对方质押的该项资金全部返还。其他担保品在受担保方解除质押前继续质押。

eligible | {asset} counts as collateral at its published price, less a haircut of {haircut}.
| {asset} 可作为担保品，按发布的价格扣减 {haircut} 计值。

unpriced | Collateral without a valid price counts as nothing, which can cause a margin call and a default.
| 没有有效价格的担保品按零计值，并可能因此导致追加保证金和违约。

last_prices | However, if none of these securities has a valid price, their last prices count for margin.
| 但上述证券均没有有效价格的，计算保证金时按其最后发布的价格计值。

call | The ledger pledges a whole shortfall from the debtor's available {money}, or else makes a margin call. A further
shortfall is a new call, and calls are withdrawn as far as the shortfall falls. No call stands while that money is
blocked for all holders.
| 不足部分由账本从债务方可用的 {money} 中全额质押；资金不足的，发出追加保证金通知。不足部分增加的，另行通知；
减少的，相应撤回通知。该资金对全体持有人停用期间，通知不予维持。

deadline | Each call has its own Grace period. Its deadline is the first cut-off of a business day, from the day on
which that period ends, that is at least an hour after the call. A market stop or an outage of over an hour postpones
it. A debtor that has not met a call by its deadline defaults, without any Delinquency period.
| 每项通知单独计算宽限期。其最后期限为自宽限期届满之日起、距通知至少一小时的首个营业日截止时间；
市场暂停或账本中断超过一小时的，相应顺延。债务方至最后期限仍未补足的，构成违约，不适用违约宽限期。

restates | This text restates the contract {contract} with its margin agreement.
| 本文本重述合约 {contract} 及其保证金协议。

earlier | The text signed with that contract, whose SHA-256 is {hash}, stays in force except where this text differs,
and so does any document that it names.
| 随该合约签署的文本（SHA-256 为 {hash}）及其载明的文件，除与本文本不一致之处外继续有效。

document | The document whose SHA-256 is {hash} is part of this contract. The ledger does not execute it.
| SHA-256 为 {hash} 的文件是本合约的组成部分。账本不执行该文件。

no_document | No document is attached to this text. | 本文本没有附件。

precedence | The ledger executes the formal terms whose hash heads this text, under the ACTUS standard and the ledger's
rules, whatever these clauses or any document say. If the two languages differ, the English text prevails.
| 账本依照 ACTUS 标准和账本规则执行形式化条款，其哈希值载于本文本开头；本文本各条或任何文件的表述均不改变账本的执行。
两种文字不一致的，以英文为准。
""")
"""The sentences about the parties, and about the ledger's own terms."""
